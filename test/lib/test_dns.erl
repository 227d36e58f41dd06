%% SPDX-License-Identifier: Apache-2.0
%% A DNS server for a test that has a network namespace of its own.
-module(test_dns).

-export([start/1, stop/0, put/2, prefix/2]).

-type answer() :: [Address :: string()] | servfail | refused | silent.

%% Other names are unknown.
-spec start(string()) -> ok.
start(Address) ->
    {ok, Ip} = inet:parse_address(Address),
    {ok, Socket} = gen_udp:open(53, [binary, {active, false}, {ip, Ip}]),
    ok = persistent_term:put(?MODULE, {Socket, #{}}),
    gen_udp:controlling_process(Socket, spawn(fun() -> serve(Socket) end)).

-spec stop() -> ok.
stop() ->
    gen_udp:close(element(1, persistent_term:get(?MODULE))).

-spec put(string(), answer()) -> ok.
put(Name, Answer) ->
    {Socket, Names} = persistent_term:get(?MODULE),
    persistent_term:put(?MODULE, {Socket, Names#{Name => Answer}}).

%% A command that runs its arguments with this server as their only one.
-spec prefix(file:filename(), string()) -> [string()].
prefix(Dir, Address) ->
    File = filename:join(Dir, "resolv.conf"),
    _ = file:write_file(File, ["nameserver ", Address, "\nsearch svc.test\n"], [exclusive]),
    ok = file:change_mode(File, 8#644),
    [os:find_executable("unshare"), "--mount", "sh", "-c",
     "mount --bind \"$0\" /etc/resolv.conf && exec \"$@\"", File].

%% Internals

serve(Socket) ->
    case gen_udp:recv(Socket, 0) of
        {ok, {Ip, Port, <<Id:16, _:80, Rest/binary>>}} ->
            {Labels, <<Type:16, _:16, Tail/binary>>} = labels(Rest, []),
            Question = binary_part(Rest, 0, byte_size(Rest) - byte_size(Tail)),
            {_, Names} = persistent_term:get(?MODULE),
            Answer = maps:get(lists:append(lists:join(".", Labels)), Names, []),
            _ = [gen_udp:send(Socket, Ip, Port,
                              [<<Id:16, 16#858:12, Code:4, 1:16, (length(Records)):16, 0:32>>,
                               Question, Records]) || {Code, Records} <- reply(Answer, Type)],
            serve(Socket);
        {error, _} ->
            ok
    end.

labels(<<0, Rest/binary>>, Labels) ->
    {lists:reverse(Labels), Rest};
labels(<<Size, Label:Size/binary, Rest/binary>>, Labels) ->
    labels(Rest, [binary_to_list(Label) | Labels]).

reply(silent, _) -> [];
reply(servfail, _) -> [{2, []}];
reply(refused, _) -> [{5, []}];
reply([], _) -> [{3, []}];
reply(Addresses, Type) ->
    [{0, [<<16#c00c:16, Type:16, 1:16, 0:32, (byte_size(Data)):16, Data/binary>>
          || Address <- Addresses, {Its, Data} <- [data(Address)], Its =:= Type]}].

data(Address) ->
    case inet:parse_address(Address) of
        {ok, {A, B, C, D}} -> {1, <<A, B, C, D>>};
        {ok, Ip} -> {28, << <<Part:16>> || Part <- tuple_to_list(Ip) >>}
    end.
