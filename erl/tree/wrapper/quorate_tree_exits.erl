%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc What carried messages mean for the end of a tree. A part of quorate_tree_wrapper.
-module(quorate_tree_exits).

-export([must_stay/1, reason/3, during_start/3, store_crashes/2, store_exit/4, drop_saved/2]).

-include("../quorate_tree.hrl").

-define(WRITE_MS, 2000).
-define(DROP_MS, 1000).

%% @doc Returns whether the root has exited on a `DOWN' that is due to going back in time. No other
%% message of the root can reach the limit under one wrapper.
%% In a durable tree it also stays if any process has exited on a signal of interrupted work.
-spec must_stay(#tree{} | undefined) -> boolean().
must_stay(Tree) ->
    Counts = quorate_tree_collector:crashes(self()),
    [] =/= [[] || {{[], Hash}, Count} <- maps:to_list(Counts), is_integer(Hash),
                  Count >= quorate_tree_crashes:limit()]
        ++ [Path || Tree =/= undefined, {Path, Proc} <- quorate_tree_walk:list(Tree),
                    quorate_tree_walk:has_exited_on_signal(Path, Proc, Tree)].

%% @doc Returns the reason with which the wrapper follows its root. In a durable tree no crash may
%% look like a normal exit. A supervisor that gives up exits with `shutdown', and so does a server
%% that is linked to it.
-spec reason(term(), #tree{} | undefined, quorate_tree_spec:options()) -> term().
reason(shutdown, #tree{} = Tree, #{durable := true}) ->
    case lists:any(fun is_supervisor/1, quorate_tree_walk:procs(Tree)) of
        true -> reached_max_restart_intensity;
        false -> shutdown
    end;
reason({shutdown, interrupted}, _, #{durable := true}) ->
    interrupted;
reason(Reason, _, _) ->
    Reason.

is_supervisor(#proc{kind = Kind, module = Module}) ->
    Kind =:= supervisor orelse quorate_spec:is_other_supervisor(Module).

%% @doc Tells a root that has finished its work, such as on an overdue timer, from one that has
%% finished because it lacked its state.
-spec during_start(Reason :: term(), HasState :: boolean(), quorate_tree_host:host()) ->
          {finished | error, term()}.
during_start(Reason, HasState, Host) ->
    IsRestored = receive {?TAG, root_restored} -> true after 0 -> false end,
    case HasState andalso not quorate_spec:restarts(unless_stopped, Reason) of
        true when IsRestored ->
            {finished, Reason};
        true ->
            ok = quorate_tree_host:tell(quorate_tree_report:early_exit(), Host),
            {error, {exited_before_restore, Reason}};
        false ->
            {error, Reason}
    end.

%% @doc If the write fails, the message only gets further attempts.
-spec store_crashes(quorate_tree_value:value(), quorate_tree_host:host()) -> ok.
store_crashes({?TAG, Format, Map}, Host) ->
    case quorate_tree_collector:crashes(self()) of
        None when map_size(None) =:= 0 ->
            ok;
        New ->
            Counts = quorate_tree_crashes:add(maps:get(crashes, Map, #{}), New),
            _ = quorate_tree_host:write({?TAG, Format, Map#{crashes => Counts}}, ?WRITE_MS, Host),
            ok
    end.

%% @doc As {@link store_crashes/2}. A permanent root that has stopped on a saved timer must not get
%% that timer again.
-spec store_exit(Reason :: term(), #tree{} | undefined, quorate_tree_value:value(),
                 quorate_tree_host:host()) -> ok.
store_exit(Reason, #tree{root = Root}, {?TAG, Format, #{root := #{pending := All} = Old} = Map},
           Host) ->
    How = case quorate_spec:restarts(transient, Reason) of true -> failed; false -> stopped end,
    case quorate_tree_spent:after_exit(How, Root, Old) of
        #{pending := Left} = Entry when Left =/= All ->
            _ = quorate_tree_host:write({?TAG, Format, Map#{root := Entry}}, ?WRITE_MS, Host),
            ok;
        _ ->
            store_crashes({?TAG, Format, Map}, Host)
    end;
store_exit(_, _, Value, Host) ->
    store_crashes(Value, Host).

%% @doc After the last snapshot: what it has must not be handled here as well.
-spec drop_saved(#tree{}, quorate_tree_host:host()) -> ok.
drop_saved(Tree, Host) ->
    Jobs = [{Pid, fun(_) -> {keep, quorate_tree_waits_read:drop(Count)} end}
            || #proc{pid = Pid, problems = [], reading = #{waits := #{items := Items}}}
                   <- quorate_tree_walk:procs(Tree),
               Items =/= [] orelse process_info(Pid, message_queue_len) =/= {message_queue_len, 0},
               Count <- [length([Item || {mail, _, _, _} = Item <- Items])]],
    Answers = quorate_tree_process:ask(Jobs, quorate_deadline:in(?DROP_MS)),
    case lists:sum([Late || {ok, Late} <- Answers]) of
        0 ->
            ok;
        Lost ->
            logger:notice("quorate: tree ~ts stops without handling ~b messages that came after "
                          "its last save; send them through Quorate instead of to a child's pid",
                          [quorate_tree_host:name(Host), Lost])
    end.
