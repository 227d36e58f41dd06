%% SPDX-License-Identifier: Apache-2.0
%% Patches, compaction and thinning on random contents, against a map of all versions.
-module(quorate_history_SUITE).
-include_lib("stdlib/include/assert.hrl").
-compile([export_all, nowarn_export_all]).

-define(DAY_MS, (24 * 3600 * 1000)).

all() ->
    [patches, small_changes_are_small_patches, kept_versions_are_right, older_versions_are_sparser,
     limits, a_wiped_state_is_kept, later_formats, values_of_a_server,
     a_request_id_is_a_small_patch, long_chains, fillers_displace_no_state,
     a_timeline_displaces_no_state, a_timeline_fits_a_short_chain].

init_per_testcase(_, Config) ->
    _ = rand:seed(exsss, list_to_integer(os:getenv("SEED", "1"))),
    Config.

%% Replaces, inserts, removes or repeats some bytes, in a few places.
edit(Content) ->
    lists:foldl(fun(_, Bytes) ->
        {Before, Rest} = split_binary(Bytes, rand:uniform(byte_size(Bytes) + 1) - 1),
        {Cut, After} = split_binary(Rest, min(byte_size(Rest), rand:uniform(100) - 1)),
        New = element(rand:uniform(4), {rand:bytes(byte_size(Cut)), <<Cut/binary, Cut/binary>>,
                                        <<>>, <<0:(rand:uniform(100))/unit:8>>}),
        <<Before/binary, New/binary, After/binary>>
    end, Content, lists:seq(1, rand:uniform(4))).

patches(_) ->
    Checked = [begin
                   ?assertEqual(B, quorate_patch:apply(First, A)),
                   ?assertEqual(A, quorate_patch:apply(quorate_patch:invert(First, A), B)),
                   ?assertEqual(C, quorate_patch:apply(quorate_patch:compose(First, Second), A))
               end || _ <- lists:seq(1, 1000), A <- [edit(rand:bytes(rand:uniform(5000)))],
                      B <- [edit(A)], C <- [edit(B)], {ok, First} <- [quorate_patch:diff(A, B)],
                      {ok, Second} <- [quorate_patch:diff(B, C)]],
    ?assert(length(Checked) > 500),
    ?assertEqual(none, quorate_patch:diff(rand:bytes(5000), rand:bytes(5000))).

%% One in a hundred entries of a map of 1 MiB gets a value of another size.
small_changes_are_small_patches(_) ->
    Map = maps:from_list([{Key, rand:bytes(95)} || Key <- lists:seq(1, 10000)]),
    Changes = maps:from_list([{rand:uniform(11000), rand:bytes(rand:uniform(190))}
                              || _ <- lists:seq(1, 100)]),
    [Base, New] = [term_to_binary(Each) || Each <- [Map, maps:merge(Map, Changes)]],
    {ok, Patch} = quorate_patch:diff(Base, New),
    ?assert(New =:= quorate_patch:apply(Patch, Base)),
    ?assertMatch(Size when Size < 3 * byte_size(New) div 100, byte_size(Patch)).

%% With any limit it keeps what the history alone keeps, and within the limit the newest writes.
a_timeline_displaces_no_state(_) ->
    [begin
         Empty = quorate_history:open(none, #{max_age => infinity, max_size => Max}, 0),
         {Full, _} = lists:foldl(fun add_step_or_state/2,
                                 {quorate_history:set_timeline(true, Empty), rand:bytes(2000)},
                                 lists:seq(1, rand:uniform(500))),
         [With, Without] = [quorate_history:compact(500, quorate_history:set_timeline(Is, Full))
                            || Is <- [true, false]],
         Stored = {{1, 500}, <<131, (quorate_history:bytes_from(0, With))/binary>>},
         Kept = contents(quorate_history:open(Stored, #{max_age => infinity}, 0)),
         ?assertEqual({[], []}, {Kept -- contents(Full), contents(Without) -- Kept}),
         {_, {Newest, _}} = hd(Kept),
         ?assert(quorate_history:size(With)
                 =< max(Max + byte_size(Newest) + 128, quorate_history:size(Without))),
         ?assert(Max < 1000000 orelse lists:prefix(lists:sublist(contents(Full), 101), Kept))
     end || Max <- [1, 10000, 30000, 60000, 1000000], _ <- lists:seq(1, 6)].

add_step_or_state(Seq, {History, Content}) ->
    Extras = case Seq > 1 andalso rand:uniform(4) > 1 of
                 true -> quorate_chain:same_state_extra(quorate_history:newest_head(History), true);
                 false -> <<>>
             end,
    {quorate_history:add({{1, Seq}, Seq}, {Content, <<>>}, Extras, History), edit(Content)}.

contents(History) ->
    case quorate_history:newest(History) of
        none -> [];
        Newest -> [Newest | contents(quorate_history:drop_newest(History))]
    end.

%% Members of 0.6.0 read 256 records.
a_timeline_fits_a_short_chain(_) ->
    Empty = quorate_history:open(none, #{max_age => ?DAY_MS}, 0),
    lists:foldl(fun(Seq, Before) ->
        {History, _} = Next = write(Seq, Seq, <<Seq:32>>, Before),
        ?assert(length(quorate_history:heads(History)) =< 256),
        ?assertNot(quorate_history:is_too_short(History)),
        Next
    end, {quorate_history:set_timeline(true, Empty), <<>>}, lists:seq(1, 5000)).

%% Adds a version as an owner does. Returns the history, and the value as replicas would have it.
write(Seq, Now, State, {Before, Stored}) ->
    Added = quorate_history:add({{1, Seq}, Now}, {State, <<>>}, <<>>, Before),
    case quorate_history:is_to_compact(Now, Added) of
        true ->
            History = quorate_history:compact(Now, Added),
            {History, quorate_history:bytes_from(0, History)};
        false ->
            Appended = quorate_history:bytes_from(byte_size(Stored), Added),
            {Added, <<Stored/binary, Appended/binary>>}
    end.

open(Stored, Limits) -> quorate_history:open({{1, 0}, <<131, Stored/binary>>}, Limits, 0).

new(Limits) -> {quorate_history:open(none, Limits, 0), <<>>}.

kept_versions_are_right(_) ->
    [lists:foldl(fun(Seq, {State, All, Before}) ->
         Next = case rand:uniform(40) of 1 -> rand:bytes(Size); 2 -> <<>>; _ -> edit(State) end,
         {History, Stored} = write(Seq, Seq * 1000, Next, Before),
         Versions = All#{{1, Seq} => {Next, <<>>}},
         case rand:uniform(150) of
             1 -> {Next, Versions, {check(open(Stored, Limits), Seq, Versions), Stored}};
             2 -> {Next, Versions, {check(History, Seq, Versions), Stored}};
             _ -> {Next, Versions, {History, Stored}}
         end
     end, {rand:bytes(Size), #{}, new(Limits)}, lists:seq(1, 1000))
     || Size <- [50, 2000, 20000],
        Limits <- [none, #{max_age => infinity}, #{max_age => 100000, max_size => 1000000}]],
    ok.

%% The state, the request ids and the outbox of a server change at random. Some writes are refused,
%% some get wrong hints, and now and then the next owner begins with the stored value. Each kept
%% version decodes to the value of its time.
values_of_a_server(_) ->
    [lists:foldl(fun(Seq, {Before, All}) ->
         Changed = lists:foldl(fun(_, Server) -> change_server(rand:uniform(100), Seq, Server) end,
                               Before, lists:seq(1, rand:uniform(3))),
         {Value, #{written := {History, Stored}} = Saved} = save(Seq, Changed),
         Versions = All#{{1, Seq} => Value},
         ?assert(Value =:= value_at(1, History)),
         [?assert(map_get(Version, Versions) =:= value_at(Place, Each))
          || Seq rem 97 =:= 0, Each <- [History, open(Stored, Limits)],
             {Place, #{version := Version}} <- lists:enumerate(quorate_history:heads(Each)),
             Place rem 20 =:= 1],
         {case rand:uniform(150) of
              1 -> wake(open(Stored, Limits), Stored);
              Dice when Dice < 10 -> Before;
              Dice when Dice < 20 -> Changed#{encoding := map_get(encoding, Saved)};
              _ -> Saved
          end, Versions}
     end, {server(#{}, new(Limits)), #{}}, lists:seq(1, 500))
     || Limits <- [none, #{max_age => infinity}]],
    ok.

server(Fields, {History, Stored}) ->
    #{fields => maps:without([requests, outbox], Fields), encoding => quorate_server_encoding:new(),
      requests => quorate_server_requests:new(maps:get(requests, Fields, none)),
      outbox => maps:get(outbox, Fields, quorate_outbox:new({1, 0}, none)),
      written => {quorate_history:lengthen(History), Stored}}.

wake(History, Stored) ->
    {quorate_server, 1, Fields} = value_at(1, History),
    server(Fields, {History, Stored}).

value_at(Place, History) -> quorate_etf:decode(element(1, quorate_history:content(Place, History))).

save(Seq, #{fields := Fields, outbox := Outbox, requests := Requests} = Server) ->
    All = Fields#{outbox => Outbox, requests => quorate_server_requests:stored(Requests)},
    Value = {quorate_server, 1, maps:filter(fun(_, Field) -> Field =/= none end, All)},
    Hints = quorate_server_requests:changed(Requests),
    {Bytes, Encoding} = quorate_server_encoding:encode(Value, Hints, map_get(encoding, Server)),
    {Value, Server#{encoding := Encoding, requests := quorate_server_requests:saved(Requests),
                    written := write(Seq, Seq, Bytes, map_get(written, Server))}}.

change_server(1, _, Server) ->
    Fields = pick([#{}, #{vsn => 1, state => small}, #{vsn => 2, state => rand:bytes(70000)},
                   #{vsn => 2, state => [], later => lists:seq(1, 1000)}]),
    Server#{fields := Fields};
change_server(Dice, _, #{fields := #{state := <<_/binary>> = State} = Fields} = Server)
  when Dice < 10 ->
    Server#{fields := Fields#{state := edit(State)}};
change_server(Dice, Seq, #{requests := Requests} = Server) when Dice < 40 ->
    Server#{requests := change_requests(rand:uniform(200), Seq, Requests)};
change_server(Dice, Seq, #{outbox := Before, encoding := Encoding} = Server) ->
    %% Keys that are equal for `==' are different keys.
    Name = pick([Seq, float(Seq), rand:uniform(Seq), integer_to_binary(Seq)]),
    Key = {job, case Dice rem 4 of 0 -> rand:uniform(40); _ -> 1 end},
    Outbox = case {rand:uniform(100), quorate_outbox:find(Key, Before)} of
                 {1, _} -> quorate_outbox:remove(Key, Before);
                 {2, _} -> Before#{senders := maps:from_keys(lists:seq(1, rand:uniform(900)), 1)};
                 {_, none} -> quorate_outbox:put(Key, #{steps => #{}, messages => []}, Before);
                 {Change, Item} -> quorate_outbox:put(Key, change_item(Change, Name, Item), Before)
             end,
    {Size, Measured} =
        quorate_server_encoding:measure(Outbox, pick([[Key, Name], [Key], [Name, 1]]), Encoding),
    Exact = erlang:external_size(map_get(work, Outbox)),
    ?assert(abs(Size - Exact) =< 10 + Exact div 10),
    Server#{outbox := Outbox, encoding := pick([Measured, Measured, Encoding])}.

change_item(Dice, Name, #{steps := Steps} = Item) when Dice < 50 ->
    Item#{steps := Steps#{Name => rand:bytes(rand:uniform(1000))}};
change_item(Dice, Name, #{steps := Steps} = Item) when Dice < 55 ->
    Item#{steps := maps:remove(Name, Steps)};
change_item(Dice, _, #{messages := Messages} = Item) when Dice < 85 ->
    Item#{messages := Messages ++ [pick([same, rand:bytes(rand:uniform(1000))])]};
change_item(Dice, _, #{messages := Messages} = Item) when Dice < 90 ->
    Item#{messages := pick([lists:reverse(Messages), lists:sublist(Messages, 5),
                            lists:nthtail(min(2, length(Messages)), Messages)])};
change_item(_, Name, Item) ->
    Item#{other => pick([Name, [], [1 | improper], lists:seq(1, 1000), #{1 => <<0:20000>>}])}.

pick(List) -> lists:nth(rand:uniform(length(List)), List).

change_requests(1, _, Requests) ->
    quorate_server_requests:forget_replies(Requests);
change_requests(2, _, Requests) ->
    quorate_server_requests:new(quorate_server_requests:stored(Requests));
change_requests(Dice, Seq, Requests) when Dice < 20, Seq > 200 ->
    Expired = quorate_server_requests:expire(100 * Seq, #{},
                                             #{keep_request_ids => 20000, max_request_ids => 10000},
                                             Requests),
    {Horizon, Before} = quorate_server_requests:stored(Requests),
    Old = maps:filter(fun(_, {Time, _}) -> Time < 100 * Seq - 20000 end, Before),
    ?assertEqual({lists:max([Horizon | [Time || {Time, _} <- maps:values(Old)]]),
                  maps:without(maps:keys(Old), Before)}, quorate_server_requests:stored(Expired)),
    Expired;
change_requests(Dice, Seq, Requests) when Dice < 50 ->
    case quorate_server_requests:reply(rand:uniform(200) - Seq, rand:bytes(300), #{}, Requests) of
        {ok, Replied} -> Replied;
        same -> Requests
    end;
change_requests(Dice, Seq, Requests) ->
    Outcome = case Dice of 50 -> {ok, rand:bytes(9000)}; _ when Dice < 100 -> none;
                           _ -> {ok, rand:bytes(Dice)} end,
    Id = pick([-Seq, -Seq, -float(Seq)]),
    case quorate_server_requests:stored(Requests) of
        {_, #{Id := _}} -> Requests;
        _ -> add_request(Id, Seq, Outcome, Requests)
    end.

add_request(Id, Seq, Outcome, Requests) ->
    quorate_server_requests:put({Id, 100 * (Seq + rand:uniform(50))},
                                element(1 + Seq rem 2, {short, long}), 0, Outcome, Requests).

%% Of 5,000 ids one expires, and one is new.
a_request_id_is_a_small_patch(_) ->
    Put = fun(N, R) -> quorate_server_requests:put({rand:bytes(37), N}, short, N, {ok, N}, R) end,
    Before = lists:foldl(Put, quorate_server_requests:new(none), lists:seq(1, 5000)),
    After = Put(5002,
                quorate_server_requests:expire(5002, #{}, #{keep_request_ids => 5000,
                                                            max_request_ids => 10000}, Before)),
    Encode = fun(Requests, Encoding) ->
        Value = {quorate_server, 1, #{requests => quorate_server_requests:stored(Requests)}},
        quorate_server_encoding:encode(Value, [], Encoding)
    end,
    {[Base, New], _} = lists:mapfoldl(Encode, quorate_server_encoding:new(), [Before, After]),
    ?assertMatch({ok, Patch} when byte_size(Patch) < 200, quorate_patch:diff(Base, New)).

%% A chain of 1 MB has 128 appended records, or 500 if it is long. Its reader joins its pieces
%% several times.
long_chains(_) ->
    Limits = #{max_age => infinity},
    Write = fun(Seq, {State, All, {History, Stored}}) ->
        Next = edit(State),
        {Next, All#{{1, Seq} => erlang:crc32(Next)}, write(Seq, Seq, Next, {History, Stored})}
    end,
    {State, All, {Short, Stored}} =
        lists:foldl(Write, {rand:bytes(1000000), #{}, new(Limits)}, lists:seq(1, 128)),
    ?assertNot(quorate_history:is_too_short(Short)),
    ?assert(quorate_history:is_too_short(quorate_history:add({{1, 129}, 0}, {State, <<>>}, <<>>,
                                                             Short))),
    {_, Versions, {_, Long}} =
        lists:foldl(Write, {State, All, {quorate_history:lengthen(Short), Stored}},
                    lists:seq(129, 450)),
    History = open(Long, Limits),
    ?assertEqual(450, length(quorate_history:heads(History))),
    [?assertEqual(map_get({1, 451 - Place}, Versions),
                  erlang:crc32(element(1, quorate_history:content(Place, History))))
     || Place <- [1, 2, 450]],
    %% quorate_patch:apply/2 copies the whole state, which must not happen for each record.
    Copy = {quorate_patch, apply, 2},
    1 = erlang:trace_pattern(Copy, true, [call_count]),
    _ = quorate_history:content(450, History),
    {call_count, Copies} = erlang:trace_info(Copy, call_count),
    1 = erlang:trace_pattern(Copy, false, [call_count]),
    ?assertMatch(Few when Few < 45, Copies).

check(History, Newest, Versions) ->
    [#{version := {1, Newest}} | Older] = Heads = quorate_history:heads(History),
    [?assert(map_get(Version, Versions) =:= quorate_history:content(Place, History))
     || {Place, #{version := Version}} <- lists:enumerate(Heads)],
    [?assertEqual({Seq, Seq =/= Before + 1}, {Seq, IsAfterGap})
     || {#{version := {1, Seq}, after_gap := IsAfterGap}, #{version := {1, Before}}}
            <- lists:zip(lists:droplast(Heads), Older)],
    History.

ages(Count, StepMs, Limits) ->
    {History, _} = lists:foldl(fun(Seq, Acc) -> write(Seq, Seq * StepMs, <<Seq:800>>, Acc) end,
                               new(Limits), lists:seq(1, Count)),
    Now = Count * StepMs,
    [Now - Time || #{time := Time} <- quorate_history:heads(quorate_history:compact(Now, History))].

%% After a write each second, some version is near each age.
older_versions_are_sparser(_) ->
    Ages = ages(20000, 1000, quorate_history:limits(#{history => true})),
    ?assertMatch([0, 1000 | _], Ages),
    ?assert(length(Ages) =< 65),
    [?assertMatch({_, [_ | _]}, {Wanted, [Age || Age <- Ages, Age >= Wanted, Age =< 2 * Wanted]})
     || Wanted <- [5000, 60000, 600000, 3600000]].

limits(_) ->
    ?assertEqual([N * ?DAY_MS || N <- lists:seq(0, 8)],
                 ages(30, ?DAY_MS, quorate_history:limits(#{history => true}))),
    ?assertEqual([0, 1000], ages(30, 1000, #{max_age => infinity, max_size => 1})),
    ?assertEqual([0], ages(30, 1000, none)).

%% Each of 64 states is followed by up to 200 versions in which only its outbox changes.
fillers_displace_no_state(_) ->
    Limits = #{max_age => infinity, max_size => 1 bsl 20},
    Add = fun({State, IsFiller}, {Seq, Before, All}) ->
        Extra = [quorate_chain:same_state_extra(hd(quorate_history:heads(Before)), true)
                 || IsFiller],
        Content = {<<State/binary, (rand:bytes(rand:uniform(50)))/binary>>, <<>>},
        Added = quorate_history:add({{1, Seq}, Seq}, Content, iolist_to_binary(Extra), Before),
        {Seq + 1, case quorate_history:is_to_compact(Seq, Added) of
                      true -> quorate_history:compact(Seq, Added);
                      false -> Added
                  end, [{{1, Seq}, Content} || not IsFiller] ++ All}
    end,
    Writes = [{State, N > 0} || _ <- lists:seq(1, 64), State <- [rand:bytes(rand:uniform(400))],
                                N <- lists:seq(0, rand:uniform(200))],
    {Now, Last, States} = lists:foldl(Add, {1, element(1, new(Limits)), []}, Writes),
    History = open(quorate_history:bytes_from(0, quorate_history:compact(Now, Last)), Limits),
    Heads = quorate_history:heads(History),
    ?assertEqual(States, [{Version, quorate_history:content(Place, History)}
                          || {Place, #{version := Version} = Head} <- lists:enumerate(Heads),
                             not quorate_chain:is_filler(Head)]),
    ?assertEqual([], [Head || #{after_gap := true} = Head <- Heads]),
    %% The previous state stays whatever the size.
    Small = quorate_history:compact(Now, quorate_history:configure(Limits#{max_size => 1}, Last)),
    ?assertEqual([Version || {Version, _} <- lists:sublist(States, 2)],
                 [Version || #{version := Version} <- tl(quorate_history:heads(Small))]).

a_wiped_state_is_kept(_) ->
    Large = rand:bytes(100000),
    First = write(1, 0, Large, new(quorate_history:limits(#{history => true}))),
    {History, _} = lists:foldl(fun(Seq, Acc) -> write(Seq, Seq, <<Seq:8000>>, Acc) end, First,
                               lists:seq(2, 500)),
    Oldest = length(quorate_history:heads(History)),
    ?assert({Large, <<>>} =:= quorate_history:content(Oldest, History)).

%% An unknown extra is kept, unless its tag says that readers must know it.
later_formats(_) ->
    Limits = #{max_age => infinity},
    With = fun(Extras) ->
        {Empty, _} = new(Limits),
        History = quorate_history:add({{1, 1}, 0}, {<<"a">>, <<>>}, Extras, Empty),
        quorate_history:bytes_from(0, quorate_history:compact(0, History))
    end,
    {_, Stored} = write(2, 0, <<"b">>, {open(With(<<100, 1, 7>>), Limits), <<>>}),
    ?assertMatch([_, #{extras := <<100, 1, 7>>}], quorate_history:heads(open(Stored, Limits))),
    ?assertError(badarg, open(With(<<200, 1, 7>>), Limits)),
    ?assertError(badarg, open(<<16#C8, "QH", 2>>, Limits)),
    ?assertError(badarg, open(binary:part(Stored, 0, byte_size(Stored) - 1), Limits)).
