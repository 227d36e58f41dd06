%% SPDX-License-Identifier: Apache-2.0
%% A tree whose list of entries only grows: by calls, deferred replies, tasks and casts.
-module(ct_diary).
-include_lib("stdlib/include/assert.hrl").

-export([create/1, ways/0, use/3, crash/1, settled_entries/1, check/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2]).

-record(diary, {entries = [] :: list(),            % the newest first
                tasks = #{} :: #{reference() => {term(), gen_server:from() | none}},
                deferred = #{} :: #{term() => gen_server:from()}}).

-define(CALL_MS, 1500).

create(Id) ->
    Child = #{id => diary, start => {gen_server, start_link, [name(Id), ?MODULE, [], []]}},
    Spec = case Id of
               green -> Child; % a tree of one server has a shortcut for its reads
               _ -> ct_plant:tree([Child])
           end,
    quorate:ensure_sandbox(Id, Spec, #{tree => true, timeout => 40000}).

ways() -> [add, defer, start_task, await_task, cast, read].

%% Returns what the tree has promised by its reply. A cast promises nothing until it was read.
use(cast, Id, Key) ->
    ok = gen_server:cast(name(Id), Key),
    use(read, Id, Key);
use(Way, Id, Key) ->
    try {ok, gen_server:call(name(Id), {Way, Key}, ?CALL_MS)}
    catch exit:Reason -> {error, Reason}
    end.

crash(Id) ->
    Kill = fun() -> exit(quorate_tree:whereis_name(Id), kill) end,
    quorate_tree:run(Id, {erlang, apply, [Kill, []]}, #{save => false}).

settled_entries(Id) ->
    case quorate:call({Id, case Id of green -> []; _ -> diary end}, get) of
        {ok, #diary{entries = Entries} = Diary} when Diary =:= #diary{entries = Entries} ->
            {ok, lists:reverse(Entries)};
        Other ->
            {error, Other}
    end.

check(Promises, Entries) ->
    Keys = [Key || {Key, _} <- Entries],
    ?assertEqual([], Keys -- lists:usort(Keys)),
    Facts = [{read, 0, []}]
        ++ [Fact || {Place, {Key, _} = Entry} <- lists:enumerate(Entries),
                    Fact <- [{read, Place, [Entry]}, {added, Entry}, {will_end, Key}]],
    ?assertEqual([], lists:usort(Promises) -- Facts).

name(Id) -> {via, quorate_tree, Id}.

%% The server

init([]) -> {ok, #diary{}}.

handle_call(get, _, Diary) ->
    {reply, Diary, Diary};
handle_call({read, _}, _, #diary{entries = Entries} = Diary) ->
    {reply, {read, length(Entries), lists:sublist(Entries, 1)}, Diary};
handle_call({add, Key}, _, Diary) ->
    {reply, {added, {Key, call}}, add({Key, call}, none, Diary)};
handle_call({defer, Key}, From, #diary{deferred = Deferred} = Diary) ->
    _ = erlang:send_after(delay(Key), self(), {due, Key}),
    {noreply, Diary#diary{deferred = Deferred#{Key => From}}};
handle_call({start_task, Key}, _, Diary) ->
    {reply, {will_end, Key}, start_task(Key, none, Diary)};
handle_call({await_task, Key}, From, Diary) ->
    {noreply, start_task(Key, From, Diary)}.

handle_cast(Key, Diary) -> {noreply, add({Key, cast}, none, Diary)}.

%% A message that isn't awaited adds its key again, or twice.
handle_info({due, Key}, #diary{deferred = Deferred} = Diary) ->
    {noreply, add({Key, timer}, maps:get(Key, Deferred, none),
                  Diary#diary{deferred = maps:remove(Key, Deferred)})};
handle_info({Ref, done}, #diary{tasks = Tasks} = Diary) when is_map_key(Ref, Tasks) ->
    true = demonitor(Ref, [flush]),
    {noreply, end_task(Ref, done, Diary)};
handle_info({'DOWN', Ref, _, _, _}, #diary{tasks = Tasks} = Diary) when is_map_key(Ref, Tasks) ->
    {noreply, end_task(Ref, interrupted, Diary)};
handle_info(Stray, Diary) ->
    {noreply, add({Stray, stray}, none, add({Stray, stray}, none, Diary))}.

%% As Task.async/1 does.
start_task(Key, From, #diary{tasks = Tasks} = Diary) ->
    Owner = self(),
    Pid = spawn_link(fun() -> receive Tag -> timer:sleep(delay(Key)), Owner ! {Tag, done} end end),
    Ref = monitor(process, Pid),
    Pid ! Ref,
    Diary#diary{tasks = Tasks#{Ref => {Key, From}}}.

end_task(Ref, How, #diary{tasks = Tasks} = Diary) ->
    {{Key, From}, Others} = maps:take(Ref, Tasks),
    add({Key, How}, From, Diary#diary{tasks = Others}).

add(Entry, From, #diary{entries = Entries} = Diary) ->
    _ = From =:= none orelse gen_server:reply(From, {added, Entry}),
    Diary#diary{entries = [Entry | Entries]}.

delay(Key) -> erlang:phash2(Key, 80).
