%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The frames that an isolated virtual machine sends to its worker.
%%
%% ```
%%   <<Kind, Number:32, Size:32, Head:Size/binary, Tail/binary>>
%% '''
%%
%% The number comes before the terms, so that a bad reply fails only its own call. The tail of a
%% reply or an exit is a simpler term, for when the head is refused. The tail of a message is never
%% decoded here.
-module(quorate_frame).

-export([reply/3, exit/2, message/3, timers/1, decode/2, is_option/1]).

-export_type([frame/0, message/0, timer/0, outbox_request/0]).

-compile({no_auto_import, [exit/2]}).

-type timer() :: {Key :: binary(), At :: pos_integer() | cancel, Message :: binary(),
                  Failures :: non_neg_integer()}
               | {Key :: binary(), At :: pos_integer(), Message :: binary(),
                  Failures :: non_neg_integer(), quorate_timers:period()}.
-type message() :: booted | {proof, Read :: atom(), Socket :: atom()} | started | no_code
                 | {suspended, boolean()} | state | {no_state, atom()} | active | receiver | sleep
                 | recover | check_epoch | {denied, binary()} | {relocate, non_neg_integer()}
                 | has_pins | renew_job_mark | {failed, failed_calls | failed_checkpoints | no_code}
                 | {exception, quorate_exception:summary()}
                 | {outcomes, quorate_server_metrics:outcomes()}
                 | {gave_up, Job :: binary(), Function :: binary(), Reason :: binary(),
                    Attempts :: non_neg_integer()}
                 | {write, map(), [timer()], Received :: non_neg_integer() | none}
                 | {timers, [timer()]} | {tasks, quorate_task_table:tasks()}
                 | publish | {keep, Run :: non_neg_integer(), Name :: binary()}
                 | {kept, read | close, Run :: non_neg_integer()}
                 | idle | {mailbox, Length :: non_neg_integer()} | {firing, Key :: binary()}
                 | {outbox, outbox_request()}
                 | {time, quorate_clock:kind(), UnixMs :: integer()}
                 | {tree, changed | crashed | call_failed | root_exited | message_set_aside
                          | blocked | {init_skipped, binary()}
                          | {hint, binary(), quorate_tree_config:hint(), binary(), binary(),
                             binary()}
                          | {hint_cleared, binary(), quorate_tree_config:hint()}
                          | {has_work | cannot_save | starts_slowly, boolean()}
                          | {binary(), binary(), binary(), quorate_node_table:wake(), binary()}}
                 | {had_outage, quorate:epoch()} | {loading, boolean()}
                 | {jobs, is_stopping | may_begin | was_cut | has_failed}
                 | {time_zone, Zone :: binary(), UnixSeconds :: integer()}
                 | {permit, Ticket :: pos_integer(), map() | started | release}
                 | {finding, timer | load | work | held | projection | replaced | horizon
                             | hung_job | transaction | start | dropped | late_message,
                    binary() | earlier | clear}
                 | {server_write,
                    state_size() | {same_state, state_size()} | none | deleted,
                    [timer()], DeleteAfter :: quorate_timers:timer() | none}
                 | {with_outbox, Size :: pos_integer(), ServerWrite :: message()}
                 | {connect, Host :: binary(), inet:port_number(), Ms :: non_neg_integer()}
                 | {function, Name :: binary(), Ms :: pos_integer()}.
-type state_size() :: {Vsn :: non_neg_integer(), Size :: pos_integer()}.
%% The tail has the messages; the size 0 asks for a refusal.
-type outbox_request() :: {address | {deliver, Stream :: quorate_outbox:serial(),
                                      [{quorate_outbox:serial(), Size :: non_neg_integer()}],
                                      Ms :: pos_integer()},
                           Module :: binary(), Key :: binary()}
                        | {recall, #{receiver := quorate:id(), stream := quorate_outbox:serial(),
                                     number := quorate_outbox:serial()}}
                        | {removed, [{quorate_outbox:sender(), quorate_outbox:serial()}]}.
-type decoded() :: {ok, term()} | {error, quorate_untrusted:why()}.
-type frame() :: {reply | exit, Number :: non_neg_integer(), decoded(), Simpler :: binary()}
               | {message, Number :: non_neg_integer(), message(), Tail :: binary()}.

-define(REPLY, 1).
-define(EXIT, 2).
-define(MESSAGE, 3).
-define(IS_COUNT(N), (is_integer(N) andalso N >= 0 andalso N < 1 bsl 48)).
-define(IS_NAME(Name), (is_binary(Name) andalso byte_size(Name) =< 255)).
-define(TIME_MAX, 253402300799999).
%% More than a batch of a server can have.
-define(OUTCOMES_MAX, 10000).
%% As in quorate_server_outcomes.
-define(FUNCTION_MAX, 128).
-define(ITEMS_MAX, 100). % of a request of the outbox
-define(TIMERS_MAX, 2000).
-define(WAIT_MAX_MS, 3600000).

-spec reply(non_neg_integer(), term(), Simpler :: term()) -> iodata().
reply(Number, Reply, Simpler) -> frame(?REPLY, Number, Reply, simpler(Simpler)).

-spec exit(term(), Simpler :: term()) -> iodata().
exit(Reason, Simpler) -> frame(?EXIT, 0, Reason, simpler(Simpler)).

-spec message(non_neg_integer(), message(), Tail :: iodata()) -> iodata().
message(Number, Message, Tail) -> frame(?MESSAGE, Number, Message, Tail).

%% @doc Encodes timers for a message. The worker checks the limits of what is stored.
-spec timers(quorate_timers:changes()) -> {ok, [timer()]} | {error, {limit, timers}}.
timers(Changes) ->
    Timers = [case Change of
                  cancel -> {quorate_untrusted:key(Key), cancel, <<>>, 0};
                  _ -> erlang:insert_element(
                         1, setelement(2, Change, quorate_untrusted:encode(element(2, Change))),
                         quorate_untrusted:key(Key))
              end || {Key, Change} <- maps:to_list(Changes)],
    case length(Timers) =< ?TIMERS_MAX
        andalso erlang:external_size(Timers) =< quorate_untrusted:size_max() div 2 of
        true -> {ok, Timers};
        false -> {error, {limit, timers}}
    end.

%% @doc Never raises. `error': no runtime of this release sends that. A reply or an exit may have
%% the atoms of these modules, and a message those of any module of Quorate.
-spec decode(binary(), [module()]) -> frame() | error.
decode(<<?REPLY, Number:32, Size:32, Head:Size/binary, Tail/binary>>, Modules) ->
    {reply, Number, head(Head, Modules), Tail};
decode(<<?EXIT, Number:32, Size:32, Head:Size/binary, Tail/binary>>, Modules) ->
    {exit, Number, head(Head, Modules), Tail};
decode(<<?MESSAGE, Number:32, Size:32, Head:Size/binary, Tail/binary>>, _) ->
    case head(Head, [?MODULE]) of
        {ok, Message} ->
            case is_message(Message, byte_size(Tail)) of
                true -> {message, Number, Message, Tail};
                false -> error
            end;
        {error, _} ->
            error
    end;
decode(_, _) ->
    error.

%% @doc Returns whether a write may have this option.
-spec is_option({term(), term()}) -> boolean().
is_option({timeout, Ms}) -> is_wait(Ms) andalso Ms > 0;
is_option({seq, Seq}) -> is_integer(Seq) andalso Seq > 0 andalso Seq < 1 bsl 62;
is_option({expect, undefined}) -> true;
is_option({expect, {Epoch, Seq}}) -> is_integer(Epoch) andalso is_integer(Seq);
is_option(_) -> false.

%% Internals

simpler(none) -> <<>>;
simpler(Term) -> quorate_untrusted:encode(Term).

frame(Kind, Number, Term, Tail) ->
    Head = quorate_untrusted:encode(Term),
    case byte_size(Head) =< quorate_untrusted:size_max() of
        true -> [<<Kind, Number:32, (byte_size(Head)):32>>, Head, Tail];
        false -> [<<Kind, Number:32, 0:32>>, Tail]
    end.

head(<<>>, _) -> {error, too_large};
head(Bytes, Modules) -> quorate_untrusted:decode(Bytes, Modules).

is_message(publish, _) -> true;
is_message(Word, _) when is_atom(Word) ->
    lists:member(Word, [booted, started, no_code, state, active, receiver, sleep, recover,
                        check_epoch, has_pins, renew_job_mark, idle]);
is_message({keep, Run, Name}, _) -> ?IS_COUNT(Run) andalso is_binary(Name);
is_message({kept, What, Run}, _) -> lists:member(What, [read, close]) andalso ?IS_COUNT(Run);
is_message({mailbox, Length}, _) -> ?IS_COUNT(Length);
is_message({tree, {_, _, _, {awake, At}, _} = Summary}, Tail) when is_integer(At) ->
    is_message({tree, setelement(4, Summary, At)}, Tail);
is_message({tree, {<<NotCarried/binary>>, SetAside, LeftOut, Wake, Timer, Held}}, _) ->
    ?IS_NAME(Held) andalso ?IS_NAME(NotCarried) andalso ?IS_NAME(SetAside) andalso ?IS_NAME(LeftOut)
        andalso ?IS_NAME(Timer)
        andalso (Wake =:= never orelse Wake =:= awake
                 orelse is_integer(Wake) andalso Wake > 0 andalso Wake < 1 bsl 62);
is_message({tree, {init_skipped, Text}}, _) -> ?IS_NAME(Text);
is_message({tree, {hint, Name, Reason, Code, Short, Message}}, Tail) ->
    is_message({tree, {hint_cleared, Name, Reason}}, Tail) andalso ?IS_NAME(Code)
        andalso ?IS_NAME(Short) andalso is_binary(Message) andalso byte_size(Message) =< 4096;
is_message({tree, {hint_cleared, Name, Reason}}, _) ->
    ?IS_NAME(Name) andalso lists:member(Reason, quorate_tree_config:all_hints());
is_message({tree, {has_work, HasWork}}, _) -> is_boolean(HasWork);
is_message({tree, {cannot_save, IsFailing}}, _) -> is_boolean(IsFailing);
is_message({tree, {starts_slowly, IsSlow}}, _) -> is_boolean(IsSlow);
is_message({tree, Event}, _) ->
    lists:member(Event, [crashed, call_failed, root_exited, changed, blocked, message_set_aside]);
is_message({firing, Key}, _) -> is_binary(Key);
is_message({failed, Kind}, _) -> lists:member(Kind, [failed_calls, failed_checkpoints, no_code]);
is_message({exception, Summary}, _) -> quorate_exception:is_summary(Summary);
is_message({outcomes, {Kind, <<Function/binary>>, Outcome, Count}}, _)
  when byte_size(Function) =< ?FUNCTION_MAX ->
    lists:member(Kind, [job, cast, task, message]) andalso is_integer(Count) andalso Count > 0
        andalso Count =< ?OUTCOMES_MAX andalso lists:member(Outcome, [succeeded, failed]);
is_message({gave_up, Job, Function, Reason, Attempts}, _) ->
    ?IS_NAME(Job) andalso ?IS_NAME(Function) andalso ?IS_NAME(Reason) andalso ?IS_COUNT(Attempts);
is_message({proof, Read, Socket}, _) -> is_atom(Read) andalso is_atom(Socket);
is_message({suspended, IsSuspended}, _) -> is_boolean(IsSuspended);
is_message({loading, IsLoading}, _) -> is_boolean(IsLoading);
is_message({no_state, Why}, _) -> lists:member(Why, [restarting, timeout, too_large, failed]);
is_message({finding, Kind, Text}, _) ->
    lists:member(Kind, [timer, load, work, held, projection, replaced, hung_job, horizon,
                        transaction, start, dropped, late_message])
        andalso (lists:member(Text, [earlier, clear]) orelse ?IS_NAME(Text));
is_message({permit, Ticket, What}, _) when What =:= started; What =:= release -> ?IS_COUNT(Ticket);
is_message({permit, Ticket, #{for := For, tenant := Tenant, waited := Ms, ahead := Ahead,
                              name := Name}}, _) ->
    ?IS_COUNT(Ticket) andalso ?IS_NAME(Tenant) andalso ?IS_COUNT(Ms) andalso ?IS_COUNT(Ahead)
        andalso ?IS_NAME(Name) andalso is_purpose(For);
is_message({time_zone, Zone, Seconds}, _) ->
    ?IS_NAME(Zone) andalso is_integer(Seconds) andalso is_time(1000 * Seconds);
is_message({denied, Name}, _) -> ?IS_NAME(Name);
is_message({relocate, Vsn}, _) -> ?IS_COUNT(Vsn);
is_message({write, #{} = Options, Timers, Received}, _) ->
    lists:all(fun is_option/1, maps:to_list(Options)) andalso are_timers(Timers)
        andalso (Received =:= none orelse ?IS_COUNT(Received));
is_message({timers, Timers}, _) -> are_timers(Timers);
is_message({tasks, {Oldest, Newest, HasJobs}}, _) ->
    ?IS_COUNT(Oldest) andalso ?IS_COUNT(Newest) andalso is_boolean(HasJobs);
is_message({time, Kind, Ms}, _) ->
    lists:member(Kind, [now, passed, steady]) andalso is_integer(Ms) andalso abs(Ms) < 1 bsl 63;
is_message({had_outage, Epoch}, _) -> is_integer(Epoch) andalso Epoch < 1 bsl 64;
is_message({jobs, What}, _) -> lists:member(What, [is_stopping, may_begin, was_cut, has_failed]);
is_message({tasks, none}, _) -> true;
is_message({server_write, State, Timers, DeleteAfter}, TailSize) ->
    is_server_state(State, TailSize) andalso are_timers(Timers)
        andalso not lists:keymember(cancel, 2, Timers) andalso is_delete_after(DeleteAfter);
is_message({with_outbox, Size, {server_write, _, _, _} = Write}, TailSize) ->
    ?IS_COUNT(Size) andalso Size =< TailSize andalso is_message(Write, TailSize - Size);
is_message({outbox, {removed, Senders}}, _) when length(Senders) =< ?ITEMS_MAX ->
    lists:all(fun({{Id, Stream}, Last}) -> ?IS_NAME(Id) andalso are_serials([Stream, Last]);
                 (_) -> false
              end, Senders);
is_message({outbox, {recall, #{receiver := Id, stream := Stream, number := Number}}}, _) ->
    ?IS_NAME(Id) andalso Id =/= <<>> andalso are_serials([Stream, Number]);
is_message({outbox, {How, Module, Key}}, TailSize) ->
    ?IS_NAME(Module) andalso ?IS_NAME(Key) andalso TailSize =< 2 * quorate_untrusted:size_max()
        andalso (How =:= address orelse is_delivery(How, TailSize));
is_message({connect, Host, Port, Ms}, _) ->
    ?IS_NAME(Host) andalso ?IS_COUNT(Port) andalso Port < 65536 andalso is_wait(Ms);
is_message({function, Name, Ms}, TailSize) ->
    ?IS_NAME(Name) andalso is_wait(Ms) andalso TailSize =< quorate_untrusted:size_max();
is_message(_, _) -> false.

is_delivery({deliver, Stream, Messages, Ms}, TailSize) when length(Messages) =< ?ITEMS_MAX ->
    {Numbers, Sizes} = lists:unzip([Pair || {_, Size} = Pair <- Messages, ?IS_COUNT(Size)]),
    length(Sizes) =:= length(Messages) andalso lists:sum(Sizes) =:= TailSize
        andalso are_serials([Stream | Numbers]) andalso is_wait(Ms) andalso Ms > 0;
is_delivery(_, _) ->
    false.

are_serials(Terms) ->
    lists:all(fun({Epoch, Count}) when is_integer(Epoch) -> Epoch bsr 64 =:= 0
                                                                andalso ?IS_COUNT(Count);
                 (_) -> false
              end, Terms).

is_purpose({job, Limit, Number}) -> ?IS_NAME(Limit) andalso are_serials([Number]);
is_purpose({project, Concurrency}) -> ?IS_COUNT(Concurrency) andalso Concurrency > 0;
is_purpose(_) -> false.

is_ascii(Text) ->
    ?IS_NAME(Text) andalso lists:all(fun(C) -> C >= $\s andalso C =< $~ end, binary_to_list(Text)).

is_wait(Ms) -> ?IS_COUNT(Ms) andalso Ms =< ?WAIT_MAX_MS.

is_time(At) -> is_integer(At) andalso At > 0 andalso At =< ?TIME_MAX.

is_server_state({same_state, {Vsn, _} = State}, TailSize) when is_integer(Vsn) ->
    is_server_state(State, TailSize);
is_server_state({Vsn, Size}, TailSize) ->
    ?IS_COUNT(Vsn) andalso ?IS_COUNT(Size) andalso Size =< TailSize;
is_server_state(State, _) ->
    State =:= none orelse State =:= deleted.

is_delete_after({At, Ms, Failures}) ->
    is_time(At) andalso ?IS_COUNT(Ms) andalso ?IS_COUNT(Failures);
is_delete_after(Timer) ->
    Timer =:= none.

are_timers(Timers) when length(Timers) =< ?TIMERS_MAX -> lists:all(fun is_timer/1, Timers);
are_timers(_) -> false.

is_timer({Key, At, Message, Failures}) ->
    is_binary(Key) andalso (At =:= cancel orelse is_time(At)) andalso is_binary(Message)
        andalso ?IS_COUNT(Failures);
is_timer({Key, At, Message, Failures, {cron, {Expression, Zone, Since}}}) ->
    is_timer({Key, At, Message, Failures}) andalso is_time(At) andalso is_time(Since)
        andalso is_ascii(Expression) andalso is_ascii(Zone);
is_timer({Key, At, Message, Failures, {Ms, Phase}}) ->
    is_timer({Key, At, Message, Failures}) andalso is_time(At) andalso ?IS_COUNT(Ms)
        andalso ?IS_COUNT(Phase) andalso Phase < Ms;
is_timer(_) ->
    false.
