%% SPDX-License-Identifier: Apache-2.0
%% Measures the first answers of a node that takes over KEYS (1,000,000) sleeping servers from a
%% node that has stopped gracefully. It prints lines that begin with `bench:'.
-module(takeover_bench_SUITE).
-include_lib("common_test/include/ct.hrl").
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-import(quorate_ct, [on/2]).
-import(ct_database, [sql/2]).

-define(SETTINGS, [{postgres_failover, true}]).
-define(ONES, 16#FFFFFFFF).

suite() -> [{timetrap, {minutes, 50}}].

all() -> [first_answers].

init_per_testcase(Case, Config) -> ct_database:open(Case, Config).

end_per_testcase(_, Config) -> ct_database:close(Config).

first_answers(Config) ->
    Count = list_to_integer(os:getenv("KEYS", "1000000")),
    {FillMs, _} = quorate_ct:take_time(fun() -> fill(Config, Count) end),
    say("~b keys are in the database after ~b ms", [Count, FillMs]),
    Node = ct_nodes:boot(?config(context, Config), "next"),
    Began = erlang:monotonic_time(millisecond),
    Since = fun() -> erlang:monotonic_time(millisecond) - Began end,
    Node = ct_nodes:run_application(Node, ?SETTINGS),
    Calls = [{Name, ct_server:in_background(fun() -> {items(Node, Number), Since()} end), Items}
             || {Name, Number, Items} <- [{"the first key", 1, [item]},
                                          {"a key in the middle", Count div 2, [item]},
                                          {"the last key", Count, [item]},
                                          {"a new key", Count + 1, []}]],
    lists:foreach(fun({Name, Call, Items}) ->
        {{ok, Items}, Ms} = ct_server:result(Call),
        say("~s answers ~b ms after the start of the application (target: 3000)", [Name, Ms])
    end, Calls),
    Slowest = follow(Node, Count, 0),
    say("the adoption has ended after ~b ms; until then the slowest first call of a key took ~b ms",
        [Since(), Slowest]),
    #{in_postgres := Adopted} = ct_database:ask(Node, store_manager, status, []),
    ?assert(Adopted =:= Count + 1 orelse Adopted =:= Count + 2, Adopted). % key 0, and the new key

%% Calls a random key ten times a second, until the adoption has ended.
follow(Node, Count, Slowest) ->
    {Ms, {ok, [item]}} = quorate_ct:take_time(fun() -> items(Node, rand:uniform(Count)) end),
    case quorate_ct:call(Node, quorate, sandboxes, [#{limit => 1, timeout => 100}]) of
        [_] -> max(Ms, Slowest);
        {error, _} -> follow(Node, Count, max(Ms, Slowest))
    end.

items(Node, Number) -> on(Node, fun() -> ct_server:call(key(Number), items) end).

key(Number) -> <<"k", (binary:part(integer_to_binary(1000000000 + Number), 1, 9))/binary>>.

%% Copies the row of one real server. Its record ends with a checksum that includes the id.
fill(Config, Count) ->
    Node = ct_database:start(Config, "first", ?SETTINGS),
    true = ct_database:await_readiness(Node, ok),
    Id = on(Node, fun() ->
        {ok, 1} = ct_server:call(key(0), {add, item}),
        ok = quorate:sleep(quorate_server:id({ct_server, key(0)})),
        true = ct_server:await_status(key(0), sleeping),
        quorate_server:id({ct_server, key(0)})
    end),
    true = quorate_ct:await(terms, fun() ->
        sql(Config, "SELECT obstacle FROM quorate.terms") =:= <<"1">> orelse timer:sleep(100)
    end),
    ok = ct_database:stop(Node),
    Where = [" WHERE id = '", Id, "'"],
    Record = binary:decode_hex(sql(Config, ["SELECT encode(record, 'hex') FROM quorate.states",
                                            Where])),
    Head = binary:part(Record, 0, byte_size(Record) - 4),
    Table = list_to_tuple([crc_of_byte(Byte, 8) || Byte <- lists:seq(0, 255)]),
    Prefix = crc(binary:part(Id, 0, byte_size(Id) - byte_size(key(0))), ?ONES, Table),
    Line = fun(Key) ->
        Crc = crc(Head, crc(Key, Prefix, Table), Table) bxor ?ONES,
        <<Key/binary, $\t, (integer_to_binary(Crc))/binary, $\n>>
    end,
    File = ct_database:path(Config, "keys"),
    ok = file:write_file(File, << <<(Line(key(N)))/binary>> || N <- lists:seq(1, Count) >>),
    sql(Config, "CREATE UNLOGGED TABLE quorate.keys (name bytea, crc bigint)"),
    sql(Config, ["\\copy quorate.keys FROM '", File, "'"]),
    Rename = fun(Column) ->
        ["decode(replace(encode(", Column, ", 'hex'), encode('", key(0),
         "', 'hex'), encode(name, 'hex')), 'hex')"]
    end,
    sql(Config, ["INSERT INTO quorate.states SELECT key, revision, birth, logged, in_doubt, ",
                 Rename("id"),
                 ", substr(record, 1, length(record) - 4) || substr(int8send(crc), 5), ",
                 Rename("entry"), ", value FROM quorate.states, quorate.keys", Where, ";"
                 "UPDATE quorate.clusters SET states = ", integer_to_list(Count + 1)]),
    sql(Config, "VACUUM ANALYZE quorate.states"),
    sql(Config, "CHECKPOINT").

crc(<<Byte, Rest/binary>>, Crc, Table) ->
    crc(Rest, element((Crc bxor Byte) band 255 + 1, Table) bxor (Crc bsr 8), Table);
crc(<<>>, Crc, _) ->
    Crc.

%% CRC-32C.
crc_of_byte(Crc, 0) -> Crc;
crc_of_byte(Crc, Bits) -> crc_of_byte((Crc bsr 1) bxor (16#82F63B78 * (Crc band 1)), Bits - 1).

say(Format, Args) -> ct:pal("bench: " ++ Format, Args).
