%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The option `isolation': checks a policy, and says which destinations it allows. Pure.
-module(quorate_policy).

-export([parse/1, in_options/1, is_within/2, state_max/1, destination/3, allows_address/4]).
-export([tenant/2]).

-export_type([policy/0, reason/0]).

%% With all defaults. A policy in this form is stored, and parses as itself. An entry of `limits' is
%% NAME, NAME=TENANT, or NAME=$key.
-type policy() :: #{read := [binary()], code := [binary()], network := [binary()],
                    functions := #{atom() => {module(), atom(), [term()]}},
                    memory := pos_integer(), cpu := pos_integer() | infinity,
                    priority := low | normal, on_violation := report | stop,
                    send => [Module :: binary(), ...], limits => [quorate_limit:name(), ...]}.
-type reason() :: {isolation, {Key :: term(), Why :: binary()}}.
-type host() :: {name | suffix, binary()} | {net, bitstring(), Bits :: 32 | 128}.

-define(DEFAULTS, #{read => [], code => [], network => [], functions => #{}, memory => 256,
                    cpu => infinity, priority => low, on_violation => report}).
%% The runtime reserves about half of the least.
-define(MEMORY_MIN, 192).
-define(MEMORY_MAX, 1048576).
-define(CPU_MIN, 10).
-define(CPU_MAX, 64000).
-define(MIB, 1048576).
%% The limit of the members, less the rest of a write.
-define(STATE_MAX, (64 * ?MIB - 131072)).
-define(NAME_MAX, 253).

-spec parse(term()) -> {ok, policy()} | {error, reason()}.
parse(true) ->
    {ok, ?DEFAULTS};
parse(Given) ->
    try
        Map = map(policy, Given),
        {ok, maps:merge(?DEFAULTS, maps:map(fun value/2,
                                            maps:filter(fun is_given/2, Map)))}
    catch
        throw:{isolation, _} = Reason -> {error, Reason}
    end.

%% @doc Completes the policy in the options of a sandbox, if they have one.
-spec in_options(map()) -> {ok, map()} | {error, reason()}.
in_options(#{isolation := _, mode := available}) ->
    {error, {isolation, {mode, <<"an isolated sandbox needs a lease, so it can't be available">>}}};
in_options(#{isolation := Given} = Options) ->
    case parse(Given) of
        {ok, Policy} -> {ok, Options#{isolation := Policy}};
        {error, Reason} -> {error, Reason}
    end;
in_options(Options) ->
    {ok, Options}.

%% @doc Whether the first policy certainly allows nothing that the second denies. Paths and
%% destinations count only if both have the same entry.
-spec is_within(policy(), policy()) -> boolean().
is_within(Inner, Outer) ->
    lists:all(fun({Key, Value}) -> is_within(Key, Value, maps:get(Key, Outer, [])) end,
              maps:to_list(Inner)).

%% @doc Returns the bytes of the largest state. The worker holds several frames of that size.
-spec state_max(policy()) -> pos_integer().
state_max(#{memory := Memory}) -> min(Memory * ?MIB div 8, ?STATE_MAX).

%% @doc Decides about a host and a port. The addresses of a name need {@link allows_address/4}.
-spec destination(binary(), inet:port_number(), policy()) ->
          {address, inet:ip_address()} | {name, binary()} | denied.
destination(Text, Port, Policy) ->
    case {address(Text), name(Text)} of
        {{ok, Address}, _} ->
            case is_named(Address, Port, Policy) of
                true -> {address, Address};
                false -> denied
            end;
        {error, {ok, Name}} ->
            case lists:any(fun(Host) -> matches(Name, Host) end, hosts(Port, Policy)) of
                true -> {name, Name};
                false -> denied
            end;
        {error, error} ->
            denied
    end.

%% @doc Whoever controls a name could point it at the worker's own network. So an address that is
%% not public has to be in the policy, too.
-spec allows_address(Name :: binary(), inet:ip_address(), inet:port_number(), policy()) ->
          boolean().
allows_address(<<"localhost">>, Address, _, _)
  when element(1, Address) =:= 127, tuple_size(Address) =:= 4;
       Address =:= {0, 0, 0, 0, 0, 0, 0, 1} ->
    true;
allows_address(_, Address, Port, Policy) ->
    is_public(bits(Address)) orelse is_named(Address, Port, Policy).

%% @doc Says which tenant a job counts for under a limit. `key': the key of its server.
-spec tenant(quorate_limit:name(), policy()) ->
          any | key | {fixed, quorate_limit:tenant()} | forbidden.
tenant(Name, Policy) ->
    Entries = [binary:split(Entry, <<"=">>) || Entry <- maps:get(limits, Policy, [])],
    case {[Tenant || [Own, Tenant] <- Entries, Own =:= Name], lists:member([Name], Entries)} of
        {[<<"$key">> | _], _} -> key;
        {[Tenant | _], _} -> {fixed, Tenant};
        {[], true} -> any;
        {[], false} -> forbidden
    end.

%% Internals: values

%% `send' and `limits' have no default, since stored policies without these keys must stay equal.
is_given(Key, []) -> Key =/= send andalso Key =/= limits;
is_given(_, Value) -> Value =/= nil.

is_within(_, Same, Same) -> true;
is_within(Key, Inner, Outer)
  when Key =:= read; Key =:= code; Key =:= network; Key =:= send; Key =:= limits ->
    Inner -- Outer =:= [];
is_within(functions, Inner, Outer) -> maps:with(maps:keys(Inner), Outer) =:= Inner;
is_within(Key, Inner, Outer) when Key =:= memory; Key =:= cpu -> Inner < Outer;
is_within(priority, Inner, _) -> Inner =:= low;
is_within(on_violation, Inner, _) -> Inner =:= stop.

-spec bad(term(), string(), [term()]) -> no_return().
bad(Key, Format, Args) ->
    Text = io_lib:format(Format, Args, [{chars_limit, 300}]),
    throw({isolation, {Key, unicode:characters_to_binary(Text)}}).

map(Key, Given) ->
    case quorate_input:map(Given) of
        #{} = Map -> Map;
        _ -> bad(Key, "expected a map or a keyword list, not ~0tp", [Given])
    end.

value(Key, Paths) when Key =:= read; Key =:= code ->
    lists:uniq([path(Key, Path) || Path <- list(Key, Paths)]);
value(network, Destinations) ->
    lists:usort([entry(Destination) || Destination <- list(network, Destinations)]);
value(functions, Functions) ->
    maps:map(fun(Name, {M, F, Args} = Function)
                   when is_atom(Name), is_atom(M), is_atom(F), length(Args) >= 0 -> Function;
                (Name, Other) ->
                     bad(functions, "expected an atom with {Module, Function, Arguments}, not "
                                    "~0tp with ~0tp", [Name, Other])
             end, map(functions, Functions));
value(send, Module) when is_atom(Module) ->
    value(send, [Module]);
value(send, Modules) ->
    lists:usort([module(Module) || Module <- list(send, Modules)]);
value(limits, Name) when is_atom(Name) ->
    value(limits, [Name]);
value(limits, Limits) when is_map(Limits) ->
    value(limits, maps:to_list(Limits));
value(limits, Limits) ->
    lists:usort([limit(Given) || Given <- list(limits, Limits)]);
value(memory, Given) ->
    case mib(Given) of
        Mib when is_integer(Mib), Mib >= ?MEMORY_MIN, Mib =< ?MEMORY_MAX -> Mib;
        _ -> bad(memory, "expected ~b to ~b MiB, as a number or such as \"1 GiB\", not ~0tp",
                 [?MEMORY_MIN, ?MEMORY_MAX, Given])
    end;
value(cpu, Cpu) when Cpu =:= infinity; is_integer(Cpu), Cpu >= ?CPU_MIN, Cpu =< ?CPU_MAX ->
    Cpu;
value(cpu, Other) ->
    bad(cpu, "expected ~b to ~b millicores, or infinity, not ~0tp", [?CPU_MIN, ?CPU_MAX, Other]);
value(priority, Priority) ->
    word(priority, Priority, [low, normal]);
value(on_violation, Action) ->
    word(on_violation, Action, [report, stop]);
value(Key, _) ->
    bad(Key, "unknown key; a policy has ~w", [lists:sort([send, limits | maps:keys(?DEFAULTS)])]).

limit({Given, key}) ->
    limit({Given, <<"$key">>});
limit({Name, Tenant} = Given) ->
    case {quorate_limit:name(Name), quorate_limit:tenant(Tenant)} of
        {{ok, Left}, {ok, Right}} when Right =/= <<>>, byte_size(Left) + byte_size(Right) < 255 ->
            <<Left/binary, "=", Right/binary>>;
        _ ->
            bad(limits, "expected a limit and a tenant of 254 bytes in total, not ~0tp", [Given])
    end;
limit(Given) ->
    case {quorate_limit:name(Given), text(Given)} of
        {{ok, Name}, _} -> Name;
        {error, {ok, Text}} when Text =/= <<>> ->
            case binary:split(Text, <<"=">>) of
                [Name, Tenant] -> limit({Name, Tenant});
                [_] -> bad(limits, "expected names of limits, not ~0tp", [Given])
            end;
        _ -> bad(limits, "expected names of limits, not ~0tp", [Given])
    end.

module(Given) ->
    case text(case is_atom(Given) of true -> atom_to_binary(Given); false -> Given end) of
        {ok, Name} when byte_size(Name) > 0, byte_size(Name) =< 255 -> Name;
        _ -> bad(send, "expected modules, not ~0tp", [Given])
    end.

word(Key, Given, Words) ->
    Text = case is_atom(Given) of true -> {ok, atom_to_binary(Given)}; false -> text(Given) end,
    Matching = case Text of
                   {ok, Typed} -> [W || W <- Words, atom_to_binary(W) =:= string:lowercase(Typed)];
                   error -> []
               end,
    case Matching of
        [Word] -> Word;
        [] -> bad(Key, "expected one of ~w, not ~0tp", [Words, Given])
    end.

%% One text or pair stands for a list.
list(_, [First | _] = Text) when is_integer(First) -> [Text];
list(_, One) when is_binary(One); is_tuple(One) -> [One];
list(_, List) when length(List) >= 0 -> List;
list(Key, Other) -> bad(Key, "expected a list, not ~0tp", [Other]).

text(Given) ->
    try unicode:characters_to_binary(Given) of
        Text when is_binary(Text) -> {ok, string:trim(Text)};
        _ -> error
    catch
        error:badarg -> error
    end.

mib(Mib) when is_integer(Mib) ->
    Mib;
mib(Given) ->
    case text(Given) of
        {ok, Text} -> parse_mib(string:lowercase(Text));
        error -> error
    end.

parse_mib(Text) ->
    case string:to_integer(Text) of
        {Number, Unit} when is_integer(Number) ->
            case string:trim(Unit) of
                M when M =:= <<>>; M =:= <<"m">>; M =:= <<"mb">>; M =:= <<"mib">> -> Number;
                G when G =:= <<"g">>; G =:= <<"gb">>; G =:= <<"gib">> -> Number * 1024;
                _ -> error
            end;
        _ ->
            error
    end.

path(Key, Given) ->
    Parts = case text(Given) of
                {ok, <<"/", _/binary>> = Text} -> binary:split(Text, <<"/">>, [global, trim_all]);
                _ -> bad(Key, "~0tp is not an absolute path", [Given])
            end,
    Names = [Part || Part <- Parts, Part =/= <<".">>],
    Path = iolist_to_binary([[$/, Name] || Name <- Names]),
    lists:member(<<"..">>, Names) andalso bad(Key, "~ts contains ..", [Path]),
    binary:match(Path, <<0>>) =:= nomatch orelse bad(Key, "~0tp contains a zero byte", [Path]),
    case Names of
        [] -> bad(Key, "/ would expose the whole host", []);
        [Top | _] when Top =:= <<"proc">>; Top =:= <<"sys">>; Top =:= <<"dev">> ->
            bad(Key, "~ts would expose the processes or devices of the host", [Path]);
        _ -> Path
    end.

%% Internals: destinations

entry({Host, Port} = Given) when is_integer(Port) ->
    Text = case inet:is_ip_address(Host) of
               true -> {ok, list_to_binary(inet:ntoa(Host))};
               false when is_atom(Host) -> {ok, atom_to_binary(Host)};
               false -> text(Host)
           end,
    case Text of
        {ok, Written} -> entry(<<Written/binary, ":", (integer_to_binary(Port))/binary>>);
        error -> bad_entry(Given)
    end;
entry(Given) ->
    case text(Given) of
        {ok, Text} ->
            Entry = string:lowercase(Text),
            rule(Entry) =/= error orelse bad_entry(Given),
            Entry;
        error ->
            bad_entry(Given)
    end.

-spec bad_entry(term()) -> no_return().
bad_entry(Given) ->
    bad(network, "expected HOST:PORT, *.DOMAIN:PORT or ADDRESS/BITS:PORT, not ~0tp", [Given]).

-spec rule(binary()) -> {host(), inet:port_number()} | error.
rule(Entry) ->
    case string:split(Entry, ":", trailing) of
        [Text, Digits] ->
            case {host(string:trim(Text, both, "[]")), string:to_integer(Digits)} of
                {{ok, Host}, {Port, <<>>}} when Port > 0, Port < 65536 -> {Host, Port};
                _ -> error
            end;
        _ ->
            error
    end.

host(<<"*.", Domain/binary>>) ->
    case name(Domain) of
        {ok, Name} -> {ok, {suffix, <<".", Name/binary>>}};
        error -> error
    end;
host(Text) ->
    [First | Length] = binary:split(Text, <<"/">>),
    case {address(First), [string:to_integer(Digits) || Digits <- Length], name(Text)} of
        {{ok, Address}, [], _} -> net(bits(Address), bit_size(bits(Address)));
        {{ok, Address}, [{Count, <<>>}], _} -> net(bits(Address), Count);
        {error, [], {ok, Name}} -> {ok, {name, Name}};
        _ -> error
    end.

net(Bits, Count) when Count >= 0, Count =< bit_size(Bits) ->
    <<Prefix:Count/bits, _/bits>> = Bits,
    {ok, {net, Prefix, bit_size(Bits)}};
net(_, _) ->
    error.

address(Text) when byte_size(Text) > ?NAME_MAX ->
    error;
address(Text) ->
    case inet:parse_strict_address(binary_to_list(Text)) of
        {ok, Address} -> {ok, Address};
        _ -> error
    end.

%% A name that ends with a number would be an address in another notation.
name(Text) when byte_size(Text) =< ?NAME_MAX ->
    case re:run(Text, "\\A((?:[a-z0-9_-]+\\.)*[a-z][a-z0-9_-]*)\\.?\\z",
                [caseless, {capture, [1], binary}]) of
        {match, [Name]} -> {ok, string:lowercase(Name)};
        nomatch -> error
    end;
name(_) ->
    error.

hosts(Port, #{network := Entries}) ->
    [Host || Entry <- Entries, {Host, Allowed} <- [rule(Entry)], Allowed =:= Port].

matches(Name, {name, Name}) -> true;
matches(Name, {suffix, Suffix}) ->
    binary:longest_common_suffix([Name, Suffix]) =:= byte_size(Suffix);
matches(_, _) -> false.

is_named(Address, Port, Policy) ->
    Bits = bits(Address),
    [] =/= [Prefix || {net, Prefix, Size} <- hosts(Port, Policy), Size =:= bit_size(Bits),
                      <<Front:(bit_size(Prefix))/bits, _/bits>> <- [Bits], Front =:= Prefix,
                      is_public(Bits) orelse is_private(Prefix, Size - bit_size(Prefix))].

%% "0.0.0.0/0" means the internet, and not the worker's own networks.
is_private(Prefix, Rest) ->
    bit_size(Prefix) >= 7 andalso not is_public(<<Prefix/bits, 0:Rest>>)
        andalso not is_public(<<Prefix/bits, -1:Rest>>).

bits({A, B, C, D}) -> <<A, B, C, D>>;
bits({0, 0, 0, 0, 0, 16#ffff, High, Low}) -> <<High:16, Low:16>>;
bits(Address) -> << <<Part:16>> || Part <- tuple_to_list(Address) >>.

is_public(<<A, _:24>>) when A =:= 0; A =:= 10; A =:= 127; A >= 224 -> false;
is_public(<<100, 1:2, _:22>>) -> false;
is_public(<<169, 254, _:16>>) -> false;
is_public(<<172, 1:4, _:20>>) -> false;
is_public(<<192, 0, 0, _>>) -> false;
is_public(<<192, 168, _:16>>) -> false;
is_public(<<198, 9:7, _:17>>) -> false;
is_public(<<_:32>>) -> true;
%% Teredo and 6to4 contain an IPv4 address.
is_public(<<16#2001:16, 0:16, _:96>>) -> false;
is_public(<<16#2002:16, _:112>>) -> false;
is_public(<<Top:3, _:125>>) -> Top =:= 1.
