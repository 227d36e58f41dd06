%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads what the page of a server shows. It sends the server nothing, so a server stays
%% asleep, or falls asleep as usual.
-module(quorate_server_details).

-export([read/1, state/2, load/3, may_be_isolated/1, label/1, version/1]).

-define(READ_MS, 3000).
-define(ROWS_MAX, 100).

%% @doc Returns `details' of `/api/server'. Members serve it, so it has nothing of the user's but
%% atoms that name timers, tasks and jobs. Only the server's own node knows its tasks.
-spec read(quorate:id()) -> map().
read(Id) ->
    try
        Lists = #{timers => timers(Id), tasks => tasks(Id), outbox => outbox(Id),
                  versions => versions(Id)},
        Shown = maps:map(fun(_, Rows) -> lists:sublist(Rows, ?ROWS_MAX) end, Lists),
        maps:merge(value(Id), Shown#{counts => maps:map(fun(_, Rows) -> length(Rows) end, Lists)})
    catch
        throw:{error, Reason} -> #{error => quorate_reason:kind(Reason)}
    end.

%% @doc Returns a state as load/2 makes it, in the calling process. Exceptions of load/2 pass
%% through. The code of an isolated server never runs here.
-spec state(quorate:id(), quorate:version() | latest) -> {ok, term()} | {error, term()}.
state(Id, At) ->
    try
        {Value, Version} = stored(Id, At),
        _ = is_isolated(Id, Value) andalso throw({error, isolated}),
        load(Id, Value, Version)
    catch
        throw:{error, Reason} -> {error, Reason}
    end.

%% @doc As {@link state/2}, for a stored value of a server that is known not to be isolated.
-spec load(quorate:id(), Value :: term(), quorate:version()) -> {ok, term()} | {error, term()}.
load(Id, Value, {Epoch, _}) ->
    try
        Name = quorate_server_metrics:module(Id),
        Arguments = #{module => existing([<<"Elixir.", Name/binary>>, Name]), key => <<>>,
                      scope => <<>>, options => #{}},
        Module = quorate_server_finder:find(Id, Arguments),
        #{vsn := Vsn} = Options = found(quorate_server_options:read(Module)),
        _ = quorate_server_options:prefix(Module, <<>>) =:= {ok, <<Name/binary, "/">>}
            orelse throw({error, no_code}),
        _ = is_map_key(isolation, Options) andalso throw({error, isolated}),
        Store = quorate_server_value:new(#{id => Id, epoch => Epoch, state => {ok, Value}}),
        Renames = {Module, quorate_server_finder:former(Id, Arguments)},
        case quorate_server_value:load(Module, <<>>, Vsn, Renames, Store) of
            {ok, State, _} -> {ok, State};
            Error -> Error
        end
    catch
        throw:{error, Reason} -> {error, Reason}
    end.

%% @doc Returns whether a server is isolated, or the cluster can't tell.
-spec may_be_isolated(quorate:id()) -> boolean().
may_be_isolated(Id) ->
    try is_isolated(Id, none)
    catch throw:{error, Reason} -> Reason =/= not_found
    end.

%% @doc Returns as much of a name as has no data of the user's: an atom, or a tuple's leading atom.
-spec label(term()) -> binary() | undefined.
label(Name) ->
    case quorate_untrusted:open(Name) of
        {ok, Atom} when is_atom(Atom) -> quorate_reason:kind(Atom);
        {ok, Tuple} when is_atom(element(1, Tuple)) ->
            <<"{", (quorate_reason:kind(element(1, Tuple)))/binary, ", ...}">>;
        _ -> undefined
    end.

-spec version(quorate:version()) -> binary().
version({Epoch, Seq}) ->
    <<(integer_to_binary(Epoch))/binary, ".", (integer_to_binary(Seq))/binary>>.

%% Internals

found({ok, Value}) -> Value;
found({error, _} = Error) -> throw(Error).

rows({error, Reason}) when Reason =:= not_found; element(1, Reason) =:= badarg -> [];
rows(Result) -> found(Result).

value(Id) ->
    case quorate_client:recover_state(Id, ?READ_MS) of
        {ok, {quorate_server, _, #{state := _, vsn := Vsn}} = Value, Version}
          when is_integer(Vsn) ->
            #{size => erlang:external_size(Value), vsn => Vsn, version => version(Version)};
        {error, Reason} when Reason =/= not_found ->
            throw({error, Reason});
        _ ->
            #{size => 0, vsn => undefined, version => undefined}
    end.

timers(Id) ->
    [(maps:with([at, every, cron, zone, failures], Timer))#{name => label(Key)}
     || #{key := Key} = Timer <- rows(quorate_history_client:timers(Id, #{timeout => ?READ_MS})),
        Key =/= '$outbox'].

tasks(Id) ->
    [#{name => label(Name), since => Since} || {Name, Since} <- quorate_task_table:names(Id)].

%% An isolated server may have stored anything as a number.
outbox(Id) ->
    case quorate_outbox_client:read_saved(Id) of
        {ok, Work, _} ->
            [(maps:merge(maps:filter(fun is_shown/2, Item), awaited(Item)))#{
               kind => Kind, status => Status, name => work_label(Item)}
             || #{kind := Kind, status := Status} = Item <- Work];
        Error ->
            rows(Error)
    end.

is_shown(limit, Name) -> quorate_limit:name(Name) =:= {ok, Name};
is_shown(Key, N) ->
    lists:member(Key, [since, failures, at, queued_at, waiting_since]) andalso is_integer(N).

awaited(#{status := queued} = Item) -> quorate_limit_rows:job(Item, false);
awaited(Item) -> maps:map(fun(_, Name) -> label(Name) end, maps:with([wait, waits_for], Item)).

work_label(#{name := Name}) ->
    label(Name);
work_label(#{to := To}) ->
    case quorate_untrusted:open(To) of
        {ok, {Module, _}} -> label(Module);
        _ -> undefined
    end;
work_label(#{}) ->
    undefined.

versions(Id) ->
    [(maps:with([time, size], Row))#{version => version(Version)}
     || #{version := Version} = Row
            <- rows(quorate_history_client:versions(Id, #{timeout => ?READ_MS}))].

stored(Id, At) ->
    Read = case At of
               latest -> quorate_client:recover_state(Id, ?READ_MS);
               _ -> quorate_history_client:state_at(Id, At, #{timeout => ?READ_MS})
           end,
    case Read of
        {ok, {quorate_server, 1, #{state := _, vsn := _} = Fields}, Version} ->
            {{quorate_server, 1, maps:with([state, vsn], Fields)},
             case At of latest -> Version; _ -> At end};
        {ok, _, _} -> throw({error, not_found});
        {error, _} -> throw(Read)
    end.

%% A state from before an operator isolated the server has no mark.
is_isolated(_, {_, _, #{state := {'$quorate_isolated', _}}}) ->
    true;
is_isolated(Id, _) ->
    case quorate_chain_store:read(Id, 0, ?READ_MS) of
        {ok, _, Options} -> maps:get(isolation, Options, false) =/= false;
        {error, _} = Error -> throw(Error)
    end.

existing([]) ->
    undefined;
existing([Name | Rest]) ->
    try binary_to_existing_atom(Name)
    catch error:_ -> existing(Rest)
    end.
