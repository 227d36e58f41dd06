%% SPDX-License-Identifier: Apache-2.0
%% @doc The API of Quorate: sandboxes with one owner and a state that survives.
%%
%% A sandbox is a child specification under an id. Quorate runs it on one of
%% the worker nodes, never on two at once. When that node is lost, Quorate starts
%% the sandbox on another one with its last acknowledged state:
%%
%% ```
%%   {ok, _} = quorate:create_sandbox(<<"alice">>, {counter, start_link, [1]}).
%% '''
%%
%% `counter:start_link(1, Context)' is called on the chosen node, with
%% `Context' as {@link context()}. From inside, `quorate:replicate_state(State)'
%% saves the state; the answer `{ok, _}' means that a majority has it on disk.
%%
%% Every function answers within its deadline: 5 seconds, or `timeout' in the
%% options. Errors are `{error, Reason}' with the reasons of {@link reason()}.
-module(quorate).
-compile({no_auto_import, [whereis/1]}).

-export([version/0, status/0, status/1, members/0, workers/0]).
-export([create_sandbox/2, create_sandbox/3, ensure_sandbox/2, ensure_sandbox/3,
         await_sandbox/1, await_sandbox/2, stop_sandbox/1, retry_sandbox/1, via/1, via/2]).
-export([move_sandbox/2, move_sandbox/3, pin/1, unpin/1, change_sandbox/2]).
-export([sleep/1, wake/1, wake/2]).
-export([cordon/1, uncordon/1, drain/1, drain/2, label_worker/2]).
-export([call/2, call/3]).
-export([sandbox/1, sandbox/2, sandboxes/0, sandboxes/1]).
-export([replicate_state/1, replicate_state/2, replicate_state/3,
         replicate_state/4, recover_state/1, recover_state/2, get_state/1,
         delete_state/2, replicas/0, replicas/1]).
-export([epoch/0, sandbox_id/0, check_epoch/2]).
-export([register_name/2, whereis_name/1, unregister_name/1, send/2]).
-export([register/3, unregister/2, whereis/1, whereis/2, lookup/1, lookup/2,
         names/0, names/1]).
-export([execute_with_quorum/1, execute_with_quorum/2, token/1]).
-export([has_quorum/0, token/0, detect_partition/0, partition_report/0,
         expected_nodes/0, set_expected_nodes/1, subscribe/2, unsubscribe/1]).
-export([perform_health_check/0, node_health_check/0]).
-export([needs_rebalancing/0, rebalance_cluster/0]).
-export([plan_moves/0, plan_moves/1, execute_plan/1, execute_plan/2, abort_plan/1]).
-export([pause_moves/1, resume_moves/0]).
-export([conflicts/0, copies/1, copy/2, restore_copy/2, restore_copy/3, discard_copy/2,
         discard_copies/1,
         resolve_duplicate_sandboxes/1]).
-export([select_optimal_node/1, select/2, explain/1]).
-export([heaviest/0, history/0, history/1, log_level/0, set_log_level/2]).
-export([add_member/2, remove_member/1, remove_member/2]).
-export([transfer_leadership/1, transfer_leadership/2]).
-export([child_spec/1, start_link/1]).

-export_type([id/0, any_id/0, epoch/0, version/0, context/0, sandbox/0, status/0, read_options/0,
              resources/0, labels/0, placement/0, options/0, changes/0, spec/0, reason/0,
              result/1, name/0, sandbox_name/0, entry/0, conflict/0, heavy/0, history/0,
              checkpoint/0, log_levels/0, plan/0, plan_result/0]).

-import(quorate_client, [read/3, read/4, repeatable/4, once/4, timeout/1]).

-define(TIMEOUT_MS, 5000).
-define(MEMBERS_TIMEOUT_MS, 60000).

-type id() :: <<_:8, _:_*8>>.
%% 1 to 255 bytes.
-type any_id() :: id() | atom() | string().
%% Ids may be given as atoms or strings, and come back as binaries.
-type epoch() :: non_neg_integer().
%% The fencing token of one ownership: it grows and never repeats.
-type version() :: {epoch(), Seq :: non_neg_integer()}.
-type context() :: #{id := id(), epoch := epoch(),
                     state := undefined | {ok, term()},
                     version := version() | undefined}.
%% The last argument of a sandbox's start function. `version' is the version of the
%% state, or undefined without a state. A new owner gets the state under its own epoch,
%% as version `{Epoch, 0}', whichever epoch wrote it.
-type read_options() :: #{consistency => local | linearizable, timeout => pos_integer()}.
-type status() :: starting | running | unplaced | stopping | sleeping | {failed, term()}
                | provisional.
-type sandbox() :: #{id := id(), epoch := epoch(), status := status(),
                     worker := node() | undefined, pid := pid() | undefined,
                     moving => true, pinned => true}.
%% `moving': it is about to end there, and to go on elsewhere. `pinned': see {@link pin/1}.
-type resources() :: #{cpu => non_neg_integer(), memory => non_neg_integer(),
                       custom => #{atom() => non_neg_integer()}}.
%% Thousandths of a core, MiB, and up to four other resources. Of these a worker has as much as
%% its label of that name says.
-type labels() :: #{atom() | binary() => atom() | binary()}.
-type placement() :: #{required => labels(), forbidden => labels(), preferred => labels(),
                       group => atom() | binary(), max_per_worker => pos_integer(),
                       domain => atom() | binary(), max_skew => pos_integer(),
                       max_unavailable => pos_integer(),
                       near => atom() | binary(), apart => atom() | binary()}.
%% What a sandbox demands of each worker that gets it: labels ({@link label_worker/2}), how many
%% of its group may run there, how even the group is spread over the values of a label, and a
%% group beside which it runs, or never does.
-type checkpoint() :: #{interval => pos_integer(), callback => {module(), atom()}} | manual.
%% Every `interval' ms (30,000), and before a graceful stop, Quorate calls the callback with the
%% sandbox's pid and saves the result as its state. The default callback is
%% {@link quorate_checkpoint:take/2}. `manual': the sandbox saves every change itself, with
%% {@link replicate_state/1}; Quorate never reads its state, but lets it sleep and move.
-type options() :: #{resources => resources(), rf => 1..7, mode => strong | available,
                     durability => majority_disk, profile => spread | balanced | pack | random,
                     priority => 0..9, timeout => pos_integer(),
                     conflict => quorate_conflict:policy(), allow_move => module(),
                     checkpoint => checkpoint(),
                     restarts => #{max => non_neg_integer(), period => pos_integer()},
                     sleep_after => pos_integer() | infinity, placement => placement()}.
%% `restarts': a failed child is restarted on its worker at most `max' times within `period'
%% ms; after that another worker gets the sandbox. The default is 3 in 5000.
%% `sleep_after': after as many ms without use the sandbox sleeps, see {@link sleep/1}. It needs
%% `checkpoint'.
-type changes() :: #{resources => resources(), rf => 1..7, priority => 0..9,
                     conflict => quorate_conflict:policy(), allow_move => module(),
                     checkpoint => checkpoint(), restarts => map(),
                     sleep_after => pos_integer() | infinity, placement => placement()}.
%% Those of {@link options()} that {@link change_sandbox/2} takes.
%% Which sandboxes would move for an even load. The load of a worker is what is committed, in
%% percent of its processors plus percent of its memory; or the number of its sandboxes.
-type plan() :: #{plan := pos_integer(),
                  moves := [#{id := id(), epoch := epoch(), from := node(), to := node(),
                              cpu := non_neg_integer(), memory := non_neg_integer(),
                              keeps_state := boolean()}],
                  whole := boolean(), mean := float(), most := float(),
                  workers := [#{node := node(), load := float(), load_after := float()}],
                  left_out := #{pinned | resting | moving := non_neg_integer()}}.
-type plan_result() :: #{'end' := done | aborted | timeout, moved := non_neg_integer(),
                         outdated := [id()], left := [id()]}.
-type spec() :: supervisor:child_spec() | #{start := mfargs(), _ => _} | mfargs().
-type mfargs() :: {module(), atom(), [term()]}.
-type conflict() :: #{copy := pos_integer(), id := id(), epoch := epoch(),
                      time := non_neg_integer(), size := non_neg_integer(),
                      status := kept | restoring, about := map() | undefined,
                      outcome := map() | undefined}.
%% `epoch' is the epoch that wrote the state; `time' is Unix time in seconds.
-type name() :: term().
-type sandbox_name() :: {quorate_sandbox, any_id(), pos_integer()}.
%% The name of a sandbox, from {@link via/2}. It can't be registered.
-type entry() :: #{name := name(), pid := pid(), epoch := epoch(), meta := term()}.
-type heavy() :: #{id := id(), worker := node() | undefined, value := pos_integer()}.
-type history() :: #{names := [binary()], points := [{AgeMs :: non_neg_integer(), [number()]}]}.
-type log_levels() :: #{level := atom(), parts := #{Part :: atom() => Level :: atom()}}.
-type reason() :: no_quorum | no_member | not_distributed | timeout | not_found
                | {already_exists, sandbox() | pid()} | {stale_epoch, epoch()}
                | {stale_version, version()} | {start_failed, term()}
                | no_capacity | {no_capacity, map()} | busy | no_space
                | {badarg, term()} | forbidden
                | not_a_voter | not_up | not_taken_over
                | unknown_worker | worker_not_ready | moving | not_moved | pinned | sleeping
                | {left, [id()]}
                | already_member | last_member | limit | unreachable | stalled | too_slow
                | {refused, other_cluster | lost_disk | outdated | unknown_member}
                | {holds_states, pos_integer()}
                | {ended, term()}.
-type result(Value) :: {ok, Value} | {error, reason()}.

%% @doc Returns the version of the member.
-spec version() -> binary() | {error, reason()}.
version() -> read(quorate, version, []).

%% @doc Returns the status of the member, and of the cluster as this member sees it. With a
%% majority the read is linearizable: it sees everything acknowledged before the call, and
%% the answer has `consistency => linearizable'. Without one the answer comes from this
%% member's copy and has `consistency => local'.
-spec status() -> map() | {error, reason()}.
status() -> read(quorate, status, []).

%% @doc As {@link status/0}, with options. `#{consistency => local}' reads this member's
%% copy, without asking the others.
-spec status(read_options()) -> map() | {error, reason()}.
status(Options) -> read(quorate, status, [Options], Options).

%% @doc Lists the members, and whether each is up.
-spec members() -> [map()] | {error, reason()}.
members() -> read(quorate, members, []).

%% @doc Lists the worker nodes with their capacity and load.
-spec workers() -> [map()] | {error, reason()}.
workers() -> read(quorate, workers, []).

%% @equiv create_sandbox(Id, Spec, #{})
-spec create_sandbox(any_id(), spec()) -> result(sandbox()).
create_sandbox(Id, Spec) -> create_sandbox(Id, Spec, #{}).

%% @doc Creates a sandbox and waits until it runs. If the cluster has one under this id,
%% the answer is `{error, {already_exists, Sandbox}}'. After `{error, timeout}' the outcome
%% is unknown: ask {@link sandbox/1}. Without a majority the answer is
%% `{error, no_quorum}', except for a sandbox of mode `available': it starts if a worker has
%% room, and has `status => provisional' and `epoch => 0' until the cluster heals.
-spec create_sandbox(any_id(), spec(), options()) -> result(sandbox()).
create_sandbox(Id, Spec, Options) ->
    create(create_sandbox, Id, Spec, Options).

%% @equiv ensure_sandbox(Id, Spec, #{})
-spec ensure_sandbox(any_id(), spec()) -> result(sandbox()).
ensure_sandbox(Id, Spec) -> ensure_sandbox(Id, Spec, #{}).

%% @doc Creates the sandbox if there is none under this id, and returns it once it runs.
%% An existing one keeps its own specification and options.
-spec ensure_sandbox(any_id(), spec(), options()) -> result(sandbox()).
ensure_sandbox(Id, Spec, Options) ->
    Asked = erlang:monotonic_time(millisecond),
    case create(ensure_sandbox, Id, Spec, Options) of
        {ok, Sandbox} -> quorate_locator:await(Id, Sandbox, Asked + timeout(Options));
        Error -> Error
    end.

%% @equiv await_sandbox(Id, #{})
-spec await_sandbox(any_id()) -> result(sandbox()).
await_sandbox(Id) -> await_sandbox(Id, #{}).

%% @doc Returns the sandbox once its process can be called. Waits while the sandbox starts,
%% or moves away from a lost worker.
-spec await_sandbox(any_id(), #{timeout => pos_integer()}) -> result(sandbox()).
await_sandbox(Id, Options) when is_map(Options) ->
    quorate_locator:await(Id, timeout(Options));
await_sandbox(_, _) ->
    {error, {badarg, options}}.

%% @equiv via(Id, 5000)
-spec via(any_id()) -> {via, ?MODULE, sandbox_name()}.
via(Id) -> via(Id, ?TIMEOUT_MS).

%% @doc Returns a name for calls to a sandbox, wherever it runs:
%% `gen_server:call(quorate:via(cart), get)'. Each use finds the current owner, as
%% {@link await_sandbox/2} does, and waits at most `Timeout' ms for it. A call in the moment of
%% its end exits, as with any process; see {@link call/3}.
-spec via(any_id(), pos_integer()) -> {via, ?MODULE, sandbox_name()}.
via(Id, Timeout) when is_integer(Timeout), Timeout > 0 ->
    {via, ?MODULE, {quorate_sandbox, Id, Timeout}}.

%% @equiv call(Target, Request, 5000)
-spec call(quorate_owner_call:target(), term()) -> result(term()).
call(Target, Request) -> call(Target, Request, ?TIMEOUT_MS).

%% @doc Calls the process of a sandbox, as {@link gen_server:call/3} does, and returns
%% `{ok, Reply}'. For a registered process `Target' is its `{via, Module, Name}'. Waits while
%% the sandbox starts, or moves away from a lost worker, and asks the cluster who owns it unless
%% this node does. Answers within `Timeout' ms. The request is sent only once: after
%% `{error, timeout}', and after `{error, {ended, Reason}}' if the process ended before it
%% answered, it may have been carried out.
-spec call(quorate_owner_call:target(), term(), pos_integer()) -> result(term()).
call(Target, Request, Timeout) -> quorate_owner_call:call(Target, Request, Timeout).

create(Function, Id, Spec, Options) when is_map(Options) ->
    %% Members don't read these terms: an error in them must be found here, before the
    %% sandbox exists.
    case [Reason || {error, Reason} <- [quorate_spec:parse(Spec), quorate_spec:checkpoint(Options),
                                        quorate_spec:restarts(Options),
                                        quorate_spec:sleep_after(Options)]] of
        [] ->
            ok = quorate_node_table:creating(Id),
            once(quorate, Function, [Id, Spec, Options], timeout(Options));
        [Reason | _] ->
            {error, {badarg, Reason}}
    end;
create(_, _, _, _) ->
    {error, {badarg, options}}.

%% @doc Stops a sandbox, and deletes it with its state.
-spec stop_sandbox(any_id()) -> ok | {error, reason()}.
stop_sandbox(Id) -> once(quorate, stop_sandbox, [Id], ?TIMEOUT_MS).

%% @doc Starts a failed sandbox again, with its state. Has no effect on a running one.
-spec retry_sandbox(any_id()) -> ok | {error, reason()}.
retry_sandbox(Id) -> once(quorate, retry_sandbox, [Id], ?TIMEOUT_MS).

%% @equiv move_sandbox(Id, Worker, #{})
-spec move_sandbox(any_id(), node()) -> result(sandbox()).
move_sandbox(Id, Worker) -> move_sandbox(Id, Worker, #{}).

%% @doc Moves a sandbox to another worker, with its state, and returns it once it runs there.
%% Callers that use {@link via/2} or {@link await_sandbox/2} wait meanwhile. If the worker is
%% lost during the move, the answer has another one. If the last state can't be saved, the
%% sandbox stays where it is: `{error, not_moved}'.
-spec move_sandbox(any_id(), node(), #{timeout => pos_integer()}) -> result(sandbox()).
move_sandbox(Id, Worker, Options) when is_map(Options) ->
    repeatable(quorate, move_sandbox, [Id, Worker, Options], timeout(Options));
move_sandbox(_, _, _) ->
    {error, {badarg, options}}.

%% @doc Changes options of a sandbox while it exists; those that are not given stay. It goes on
%% running, and uses them from now on. A lower `rf' counts once the state gets other replicas.
-spec change_sandbox(any_id(), changes()) -> ok | {error, reason()}.
change_sandbox(Id, Options) when is_map(Options) ->
    case {quorate_spec:checkpoint(Options), quorate_spec:restarts(Options),
          quorate_spec:sleep_after(Options)} of
        {{error, _}, _, _} -> {error, {badarg, checkpoint}};
        {_, {error, _}, _} -> {error, {badarg, restarts}};
        {_, _, {error, {bad_spec, _}}} -> {error, {badarg, sleep_after}};
        %% It may have checkpoints already, which the members know.
        _ -> repeatable(quorate, change_sandbox, [Id, Options], ?TIMEOUT_MS)
    end;
change_sandbox(_, _) ->
    {error, {badarg, options}}.

%% @doc Puts a sandbox to sleep, and doesn't wait for that: its last state is saved, and its
%% processes end. It needs no room on a worker until somebody calls it, by {@link call/3} or
%% {@link via/2}, or wakes it. It must have checkpoints, and not be pinned.
-spec sleep(any_id()) -> ok | {error, reason()}.
sleep(Id) -> quorate_client:sleep(Id).

%% @equiv wake(Id, #{})
-spec wake(any_id()) -> result(sandbox()).
wake(Id) -> wake(Id, #{}).

%% @doc Wakes a sandbox, on any worker, and returns it once it runs. Has no effect on one that is
%% awake.
-spec wake(any_id(), #{timeout => pos_integer()}) -> result(sandbox()).
wake(Id, Options) -> quorate_client:wake(Id, Options).

%% @doc Pins a sandbox to its worker: it moves only by {@link move_sandbox/2}, and as the last one
%% from a drained worker. If its worker is lost, another one gets it.
-spec pin(any_id()) -> ok | {error, reason()}.
pin(Id) -> repeatable(quorate, pin, [Id], ?TIMEOUT_MS).

%% @doc Takes {@link pin/1} back.
-spec unpin(any_id()) -> ok | {error, reason()}.
unpin(Id) -> repeatable(quorate, unpin, [Id], ?TIMEOUT_MS).

%% @doc Gives a worker no more sandboxes. Those that it has stay. This lasts until
%% {@link uncordon/1}, also when the node is restarted.
-spec cordon(node()) -> ok | {error, reason()}.
cordon(Worker) -> repeatable(quorate, cordon, [Worker], ?TIMEOUT_MS).

%% @doc Gives a worker sandboxes again, and ends a drain.
-spec uncordon(node()) -> ok | {error, reason()}.
uncordon(Worker) -> repeatable(quorate, uncordon, [Worker], ?TIMEOUT_MS).

%% @equiv drain(Worker, #{})
-spec drain(node()) -> ok | {error, reason()}.
drain(Worker) -> drain(Worker, #{}).

%% @doc Cordons a worker, moves its sandboxes to others, and returns once none is left, so that
%% the node can be stopped. After `timeout' ms (60,000) the rest stays there, and the answer is
%% `{error, {left, Ids}}' with the first 100.
-spec drain(node(), #{timeout => pos_integer()}) -> ok | {error, reason()}.
drain(Worker, #{} = Options) ->
    repeatable(quorate, drain, [Worker, Options],
               maps:get(timeout, Options, ?MEMBERS_TIMEOUT_MS));
drain(_, _) ->
    {error, {badarg, options}}.

%% @doc Sets the labels of a worker, in place of earlier ones. {@link workers/0} returns them, with
%% binaries as keys and values.
-spec label_worker(node(), labels()) -> ok | {error, reason()}.
label_worker(Worker, Labels) -> repeatable(quorate, label_worker, [Worker, Labels], ?TIMEOUT_MS).

%% @doc Returns a sandbox: its epoch, status, worker and process. The read is
%% linearizable: it sees everything acknowledged before the call.
-spec sandbox(any_id()) -> result(sandbox()).
sandbox(Id) -> read(quorate, sandbox, [Id]).

%% @doc As {@link sandbox/1}, with options. `#{consistency => local}' reads this member's
%% copy, without asking the others. The answer then has `consistency => local' and
%% `applied_index', the last log entry that the copy includes.
-spec sandbox(any_id(), read_options()) -> result(sandbox()).
sandbox(Id, Options) -> quorate_client:sandbox(Id, Options).

%% @doc Lists the first 10,000 sandboxes, sorted by id.
-spec sandboxes() -> [sandbox()] | {error, reason()}.
sandboxes() -> read(quorate, sandboxes, []).

%% @doc Lists sandboxes, sorted by id: at most `limit', only ids after `after', only those
%% on `worker'. Reads this member's copy, unless `consistency' is `linearizable'.
-spec sandboxes(#{limit => pos_integer(), 'after' => any_id(), worker => node(),
                  consistency => local | linearizable, timeout => pos_integer()}) ->
          [sandbox()] | {error, reason()}.
sandboxes(Options) -> quorate_client:sandboxes(Options).

%% @doc Saves the state of the sandbox that the calling process belongs to.
-spec replicate_state(term()) -> result(map()).
replicate_state(State) -> replicate_state(State, #{}).

%% @doc As {@link replicate_state/1}, with options.
-spec replicate_state(term(), #{timeout => pos_integer()}) -> result(map()).
replicate_state(State, Options) when is_map(Options) ->
    case quorate_node_table:context(group_leader()) of
        {ok, Id, Epoch} -> replicate_state(Id, Epoch, State, Options);
        error ->
            case quorate_client:no_member() of
                not_distributed -> {error, not_distributed};
                no_member -> {error, {badarg, not_in_sandbox}}
            end
    end;
replicate_state(_, _) ->
    {error, {badarg, options}}.

%% @equiv replicate_state(Id, Epoch, State, #{})
-spec replicate_state(any_id(), epoch(), term()) -> result(map()).
replicate_state(Id, Epoch, State) -> replicate_state(Id, Epoch, State, #{}).

%% @doc Saves the state of a sandbox. `{ok, _}' means that a majority of its replicas
%% has the state on disk. The owner's node numbers the writes of an epoch in the order of
%% the calls, and an older write never replaces a newer one.
-spec replicate_state(any_id(), epoch(), term(),
                      #{seq => pos_integer(), timeout => pos_integer()}) -> result(map()).
replicate_state(Id, Epoch, State, Options) ->
    quorate_writer:write(Id, Epoch, State, Options).

%% @doc Returns the newest acknowledged state, from a majority of the replicas.
-spec recover_state(any_id()) -> {ok, term(), version()} | {error, reason()}.
recover_state(Id) -> recover_state(Id, ?TIMEOUT_MS).

%% @doc As {@link recover_state/1}, within `Timeout' ms.
-spec recover_state(any_id(), pos_integer()) -> {ok, term(), version()} | {error, reason()}.
recover_state(Id, Timeout) -> quorate_client:recover_state(Id, Timeout).

%% @doc Returns the state in this member's own replica, which may be out of date.
-spec get_state(any_id()) -> {ok, term(), version()} | {error, reason()}.
get_state(Id) -> read(state_replicator, get_state, [Id]).

%% @doc Deletes the state of a sandbox, unless the sandbox has a newer epoch.
-spec delete_state(any_id(), epoch()) -> ok | {error, reason()}.
delete_state(Id, Epoch) -> quorate_writer:delete(Id, Epoch).

%% @doc Returns how many states have all of their replicas, with a map for each member.
-spec replicas() -> [map()] | {error, reason()}.
replicas() -> read(quorate, replicas, []).

%% @doc Lists the members that hold the state of a sandbox.
-spec replicas(any_id()) -> result([node()]).
replicas(Id) -> read(state_replicator, replicas, [Id]).

%% @doc Returns the epoch of the sandbox that the calling process belongs to. Raises the
%% error `not_in_sandbox' in any other process.
-spec epoch() -> epoch().
epoch() ->
    {_, Epoch} = own_context(),
    Epoch.

%% @doc Returns the id of the sandbox that the calling process belongs to. Raises the
%% error `not_in_sandbox' in any other process.
-spec sandbox_id() -> id().
sandbox_id() ->
    {Id, _} = own_context(),
    Id.

%% @doc Checks whether an epoch is the current owner's. Code that guards a resource uses it
%% to refuse a former owner; docs/fencing.md says when this is enough.
-spec check_epoch(any_id(), epoch()) -> {ok, current} | {error, reason()}.
check_epoch(Id, Epoch) ->
    case sandbox(Id) of
        {ok, #{epoch := Epoch}} -> {ok, current};
        {ok, #{epoch := Current}} -> {error, {stale_epoch, Current}};
        {error, Reason} -> {error, Reason}
    end.

%% @doc Registers a process under a name that is unique in the cluster, for
%% `{via, quorate, Name}'. The name is freed when the process ends. The process is killed
%% if its node loses its lease, since another node may get the name then. Returns `no'
%% if the name is taken, or without a majority.
-spec register_name(name(), pid()) -> yes | no.
register_name({quorate_sandbox, _, _}, _) ->
    no;
register_name(Name, Pid) when is_pid(Pid) ->
    case register(Name, Pid, #{}) of
        {ok, _} -> yes;
        {error, _} -> no
    end.

%% @doc Returns the process with this name, or `undefined'. With a name from {@link via/2} it
%% returns the process of the sandbox. It is for calls and messages: it looks in the memory of
%% this node first, so the answer may be as old as a lease (docs/guarantees.md, Names).
%% {@link whereis/1} always asks the cluster.
-spec whereis_name(name()) -> pid() | undefined.
whereis_name({quorate_sandbox, Id, Timeout}) ->
    quorate_lookup:sandbox(Id, fun() -> await_process(Id, Timeout) end);
whereis_name(Name) ->
    quorate_lookup:name(Name).

%% @doc Frees a name.
-spec unregister_name(name()) -> ok.
unregister_name({quorate_sandbox, _, _}) ->
    ok;
unregister_name(Name) ->
    case whereis(Name) of
        {ok, Pid, _} -> _ = unregister(Name, Pid), ok;
        {error, _} -> ok
    end.

%% @doc Sends a message to the process with this name. Exits with
%% `{badarg, {Name, Message}}' if there is none.
-spec send(name(), term()) -> pid().
send(Name, Message) ->
    case receiver(Name) of
        undefined -> exit({badarg, {Name, Message}});
        Pid -> Pid ! Message, Pid
    end.

%% @doc Registers a process under a name, and returns its epoch, the fencing token. The
%% process must run on a worker node, and is killed when that node loses its lease. `Meta'
%% has at most 16 KiB; {@link lookup/1} returns it. The name of a dead process can be
%% registered again at once.
-spec register(name(), pid(), map()) ->
          result(epoch()) | {error, {badarg, not_a_worker | not_alive}}.
register(Name, Pid, Meta) when is_pid(Pid) -> quorate_name_client:register(Name, Pid, Meta);
register(_, _, _) -> {error, {badarg, pid}}.

%% @doc Frees a name, if it belongs to the process `Pid'.
-spec unregister(name(), pid()) -> ok | {error, reason()}.
unregister(Name, Pid) when is_pid(Pid) -> quorate_name_client:unregister(Name, Pid);
unregister(_, _) -> {error, {badarg, pid}}.

%% @doc Returns the process with this name, and its epoch, by a linearizable read.
-spec whereis(name()) -> {ok, pid(), epoch()} | {error, reason()}.
whereis(Name) -> quorate_client:whereis(Name).

%% @doc As {@link whereis/1}, with options. `#{consistency => local}' reads this member's
%% copy, without asking the others.
-spec whereis(name(), read_options()) -> {ok, pid(), epoch()} | {error, reason()}.
whereis(Name, Options) -> quorate_client:whereis(Name, Options).

%% @doc Returns the process with this name, its epoch, and the `Meta' of its registration,
%% by a linearizable read.
-spec lookup(name()) -> result(entry()).
lookup(Name) -> read(consistency_manager, lookup, [Name]).

%% @doc As {@link lookup/1}, with options. `#{consistency => local}' reads this member's
%% copy, without asking the others.
-spec lookup(name(), read_options()) -> result(entry()).
lookup(Name, Options) -> read(consistency_manager, lookup, [Name, Options], Options).

%% @doc Lists the first 10,000 names, sorted by external term format.
-spec names() -> [entry()] | {error, reason()}.
names() -> read(consistency_manager, names, []).

%% @doc Lists names, sorted by external term format: at most `limit', only names after
%% `after', only those of processes on `worker'.
-spec names(#{limit => pos_integer(), 'after' => name(), worker => node(),
              consistency => local | linearizable, timeout => pos_integer()}) ->
          [entry()] | {error, reason()}.
names(Options) -> quorate_client:names(Options).

%% @doc Returns whether the member that this node talks to can reach a majority.
-spec has_quorum() -> boolean().
has_quorum() -> read(quorum_manager, has_quorum, []) =:= true.

%% @doc Returns a fencing token by a linearizable read: a number that never decreases.
-spec token() -> result(non_neg_integer()).
token() -> read(quorum_manager, token, []).

%% @doc As {@link token/0}, with options. `#{required => K}': the answer is
%% `{error, {too_few_members, Up}}' if the member reaches fewer than K members, itself
%% included.
-spec token(#{required => pos_integer(), timeout => pos_integer()}) ->
          result(non_neg_integer()) | {error, quorate_execute:failure()}.
token(Options) -> quorate_client:token(Options).

%% @equiv execute_with_quorum(Work, #{})
-spec execute_with_quorum(quorate_execute:work()) ->
          {ok, term(), Token :: non_neg_integer()}
        | {error, reason() | quorate_execute:failure()}.
execute_with_quorum(Work) -> execute_with_quorum(Work, #{}).

%% @doc Runs a function, `{M, F, Args}' or a fun, only if a majority of the members
%% answers. The function runs in a process of its own, on this node or on `node', and is
%% not stopped if the majority is lost meanwhile. Its effects can carry the token of the
%% answer, so that a late one is told from a newer one. After `{error, timeout}' the
%% function may have run, or still be running. If it fails, the answer is
%% `{error, {exception, error | exit | throw, Reason}}'.
-spec execute_with_quorum(quorate_execute:work(), quorate_execute:options()) ->
          {ok, term(), Token :: non_neg_integer()}
        | {error, reason() | quorate_execute:failure()}.
execute_with_quorum(Work, Options) -> quorate_execute:execute(Work, Options).

%% @doc Returns whether expected members and workers are unreachable, and how many: fewer
%% than half (`minor_partition') or more.
-spec detect_partition() ->
          no_partition | minor_partition | major_partition | {error, reason()}.
detect_partition() -> read(partition_detector, detect_partition, []).

%% @doc Returns the result of {@link detect_partition/0} with its details: the expected and
%% the missing nodes, the groups of members that reach one another, round-trip times, and
%% how long sandboxes go on without a majority. docs/operations.md explains each key.
-spec partition_report() -> map() | {error, reason()}.
partition_report() -> read(partition_detector, partition_report, []).

%% @doc Lists the expected nodes: members, workers with a lease, and the nodes set by
%% {@link set_expected_nodes/1}.
-spec expected_nodes() -> [node()] | {error, reason()}.
expected_nodes() -> read(partition_detector, expected_nodes, []).

%% @doc Sets further expected nodes, besides the members and the workers with a lease. They
%% count as missing while they are unreachable. The list replaces the previous one. Only the
%% member that this node talks to has it, until that member restarts.
-spec set_expected_nodes([node()]) -> ok | {error, reason()}.
set_expected_nodes(Nodes) ->
    repeatable(partition_detector, set_expected_nodes, [Nodes], ?TIMEOUT_MS).

%% @doc Returns the problems in the cluster as seen by the connected member, with or without a
%% majority. docs/observability.md lists all checks.
-spec perform_health_check() -> map() | {error, reason()}.
perform_health_check() -> read(health_checker, perform_health_check, []).

%% @doc Returns whether the load of the workers is uneven, or about to become even.
-spec needs_rebalancing() -> boolean() | {error, reason()}.
needs_rebalancing() -> read(load_rebalancer, needs_rebalancing, []).

%% @doc Evens out the load now, also by sandboxes that don't move by themselves (see
%% docs/placement.md). Doesn't wait for that. Pinned ones stay.
-spec rebalance_cluster() -> ok | {error, reason()}.
rebalance_cluster() ->
    repeatable(load_rebalancer, rebalance_cluster, [], ?TIMEOUT_MS).

%% @equiv plan_moves(#{})
-spec plan_moves() -> result(plan()).
plan_moves() -> plan_moves(#{}).

%% @doc Returns what {@link rebalance_cluster/0} would move, at most `limit' (1000) sandboxes,
%% and moves nothing. {@link execute_plan/1} does, also if you have deleted some of the `moves'.
-spec plan_moves(#{limit => pos_integer(), timeout => pos_integer()}) -> result(plan()).
plan_moves(#{} = Options) ->
    repeatable(load_rebalancer, plan, [Options], timeout(Options));
plan_moves(_) ->
    {error, {badarg, options}}.

%% @equiv execute_plan(Plan, #{})
-spec execute_plan(plan()) -> result(plan_result()).
execute_plan(Plan) -> execute_plan(Plan, #{}).

%% @doc Carries out a plan, and returns when it has ended, or after `timeout' (60,000 ms).
%% Sandboxes that have ended or got another owner since the plan are `outdated'. Those that
%% could not move are `left'.
-spec execute_plan(plan(), #{timeout => pos_integer()}) -> result(plan_result()).
execute_plan(Plan, #{} = Options) ->
    repeatable(load_rebalancer, execute, [Plan, Options],
               maps:get(timeout, Options, ?MEMBERS_TIMEOUT_MS));
execute_plan(_, _) ->
    {error, {badarg, options}}.

%% @doc Ends a plan that is being carried out: no further sandbox moves. `not_found': there is
%% no such plan any more.
-spec abort_plan(plan()) -> ok | {error, reason()}.
abort_plan(Plan) ->
    repeatable(load_rebalancer, abort, [Plan], ?TIMEOUT_MS).

%% @doc For this time, in ms, no sandbox moves for an even load, and plans wait. Sandboxes can
%% still be moved by hand, and leave drained workers.
-spec pause_moves(pos_integer()) -> ok | {error, reason()}.
pause_moves(Period) ->
    repeatable(load_rebalancer, pause, [Period], ?TIMEOUT_MS).

%% @doc Ends a pause.
-spec resume_moves() -> ok | {error, reason()}.
resume_moves() ->
    repeatable(load_rebalancer, resume, [], ?TIMEOUT_MS).

%% @doc Returns the problems of the connected member only.
-spec node_health_check() -> map() | {error, reason()}.
node_health_check() -> read(health_checker, node_health_check, []).

%% @doc Sends `Pid' the message `{quorate, partition, Report}' when an expected node is
%% missing, at once if one is missing now, and again at each change; then
%% `{quorate, healed, Report}' when none is missing any more. The subscription is kept by
%% the member `node(Reference)'. It ends with the process, and with the connection to that
%% member; `erlang:monitor(process, {quorate, node(Reference)})' notices the latter.
%%
%% With `clusters' it gets `{quorate, clusters_apart, [Cluster]}' every minute while connected
%% nodes belong to another cluster that can't become one with this one, and once with `[]'
%% when that is over.
-spec subscribe(partition | clusters, pid()) -> result(reference()).
subscribe(Topic, Pid) -> once(quorate, subscribe, [Topic, Pid], ?TIMEOUT_MS).

%% @doc Ends a subscription.
-spec unsubscribe(reference()) -> ok | {error, reason()}.
unsubscribe(Reference) when is_reference(Reference) ->
    quorate_call:at(node(Reference), quorate, unsubscribe, [Reference], ?TIMEOUT_MS);
unsubscribe(_) ->
    {error, {badarg, reference}}.

%% @doc Returns the 20 heaviest sandboxes of the cluster in four lists, the heaviest first:
%% by `memory' (bytes), `reductions' (per second), `messages' (queue length) and `state'
%% (bytes). The values are some seconds old. `missing' lists the members that can't be
%% reached or are too old to answer; the lists lack the sandboxes of their workers.
-spec heaviest() -> #{memory | reductions | messages | state => [heavy()],
                      missing => [node()]}
                  | {error, reason()}.
heaviest() -> read(quorate, heaviest, []).

%% @equiv history(#{})
-spec history() -> history() | {error, reason()}.
history() -> history(#{}).

%% @doc Returns the main metrics of the connected member for the last 15 minutes: one point
%% per second, the newest first, at most `limit' points. `names' has the metric of each
%% figure. Counters and histograms only grow, so the difference of two points gives a rate.
-spec history(#{limit => pos_integer(), timeout => pos_integer()}) ->
          history() | {error, reason()}.
history(Options) -> read(quorate, history, [Options], Options).

%% @doc Returns the log level of the connected member, and the `parts' with a level of their
%% own.
-spec log_level() -> log_levels() | {error, reason()}.
log_level() -> read(quorate, log_level, []).

%% @doc Sets the log level of the connected member until its next start, for `all' or for one
%% part (docs/operations.md lists them). `default' restores the level of the settings, and for
%% a part the general level.
-spec set_log_level(all | atom(), error | warn | info | debug | default) ->
          log_levels() | {error, reason()}.
set_log_level(Part, Level) ->
    repeatable(quorate, set_log_level, [Part, Level], ?TIMEOUT_MS).

%% @doc Lists the conflict copies, the oldest first. A conflict copy is the last state of a
%% sandbox that ran twice.
-spec conflicts() -> [conflict()] | {error, reason()}.
conflicts() -> read(conflict_resolver, conflicts, []).

%% @doc Lists the conflict copies of one sandbox.
-spec copies(any_id()) -> [conflict()] | {error, reason()}.
copies(Id) -> read(conflict_resolver, copies, [Id]).

%% @doc Returns the state in a conflict copy. It is `undefined' if the duplicate ended
%% without giving one.
-spec copy(any_id(), pos_integer()) -> {ok, term(), version()} | {error, reason()}.
copy(Id, Copy) -> repeatable(conflict_resolver, copy, [Id, Copy], ?TIMEOUT_MS).

%% @doc Restarts a sandbox with the state of a conflict copy, under a new epoch, and
%% returns once it runs. The replaced state becomes a conflict copy.
-spec restore_copy(any_id(), pos_integer()) -> result(sandbox()).
restore_copy(Id, Copy) -> restore_copy(Id, Copy, #{}).

%% @doc As {@link restore_copy/2}, with options. With `#{how => resolve}' the callback of
%% the sandbox's conflict policy chooses the state.
-spec restore_copy(any_id(), pos_integer(),
                   #{how => take | resolve, timeout => pos_integer()}) -> result(sandbox()).
restore_copy(Id, Copy, Options) when is_map(Options) ->
    once(conflict_resolver, restore_copy, [Id, Copy, Options], timeout(Options));
restore_copy(_, _, _) ->
    {error, {badarg, options}}.

%% @doc Deletes a conflict copy.
-spec discard_copy(any_id(), pos_integer()) -> ok | {error, reason()}.
discard_copy(Id, Copy) -> once(conflict_resolver, discard_copy, [Id, Copy], ?TIMEOUT_MS).

%% @doc Deletes all conflict copies of a sandbox, except one that is being restored.
-spec discard_copies(any_id()) -> ok | {error, reason()}.
discard_copies(Id) -> once(conflict_resolver, discard_copies, [Id], ?TIMEOUT_MS).

%% @doc Ends duplicates of a sandbox: asks every attached worker whether it runs the sandbox
%% without owning it. The last state of a duplicate becomes a conflict copy. Returns before
%% the duplicates have ended.
-spec resolve_duplicate_sandboxes(any_id()) -> ok | {error, reason()}.
resolve_duplicate_sandboxes(Id) ->
    repeatable(conflict_resolver, resolve_duplicate_sandboxes, [Id], ?TIMEOUT_MS).

%% @doc Returns the worker on which a sandbox with these needs would start.
-spec select_optimal_node(resources()) -> result(node()).
select_optimal_node(Resources) -> read(node_selector, select_optimal_node, [Resources]).

%% @doc As {@link select_optimal_node/1}, with the score of every candidate.
-spec select(resources(), #{profile => atom(), placement => placement(),
                            timeout => pos_integer()}) -> result(map()).
select(Resources, Options) -> read(node_selector, select, [Resources, Options], Options).

%% @doc Returns why a sandbox got its worker: all workers as they were known then, with their
%% scores and verdicts; or why none can take it now. `not_found': that was too long ago, or
%% another member led then.
-spec explain(any_id()) -> result(map()).
explain(Id) -> read(node_selector, explain, [Id]).

%% @doc Adds a member that was started with `--join', and returns all voters. The new member
%% gets the log, then a vote; the cluster works on meanwhile. After `{error, timeout}' the
%% outcome is unknown: ask {@link members/0}.
-spec add_member(node(), #{address := string() | binary(), timeout => pos_integer()}) ->
          result([node()]).
add_member(Member, #{} = Options) ->
    once(quorum_manager, add_member, [Member, Options],
         maps:get(timeout, Options, ?MEMBERS_TIMEOUT_MS));
add_member(_, _) ->
    {error, {badarg, options}}.

%% @equiv transfer_leadership(Member, #{})
-spec transfer_leadership(node()) -> result(node()).
transfer_leadership(Member) -> transfer_leadership(Member, #{}).

%% @doc Makes a voter the leader, and waits until it is. No acknowledged change is lost;
%% calls wait a moment. After `{error, not_taken_over}' another member leads, mostly the
%% previous leader.
-spec transfer_leadership(node(), #{timeout => pos_integer()}) -> result(node()).
transfer_leadership(Member, #{} = Options) ->
    once(quorum_manager, transfer_leadership, [Member, Options],
         maps:get(timeout, Options, ?MEMBERS_TIMEOUT_MS));
transfer_leadership(_, _) ->
    {error, {badarg, options}}.

%% @equiv remove_member(Member, #{})
-spec remove_member(node()) -> result([node()]).
remove_member(Member) -> remove_member(Member, #{}).

%% @doc Removes a member, running or lost, and returns the remaining voters.
-spec remove_member(node(), #{timeout => pos_integer()}) -> result([node()]).
remove_member(Member, #{} = Options) ->
    once(quorum_manager, remove_member, [Member, Options],
         maps:get(timeout, Options, ?MEMBERS_TIMEOUT_MS));
remove_member(_, _) ->
    {error, {badarg, options}}.

%% @doc Returns a child specification for a supervisor of your own, if the application
%% `quorate' has `autostart' set to `false'. The settings are those of its environment.
-spec child_spec([{atom(), term()}]) -> supervisor:child_spec().
child_spec(Settings) ->
    #{id => ?MODULE, start => {?MODULE, start_link, [Settings]}, type => supervisor,
      shutdown => infinity}.

%% @doc Starts a member as configured, and attaches this node as a worker. What `Settings'
%% don't have comes from the environment of the application.
-spec start_link([{atom(), term()}]) -> {ok, pid()} | {error, term()}.
start_link(Settings) -> quorate_sup:start_link(quorate_app:settings(Settings)).

%% Internals

receiver({quorate_sandbox, _, _} = Name) -> whereis_name(Name);
receiver(Name) -> quorate_lookup:receiver(Name).

await_process(Id, Timeout) ->
    case quorate_locator:await(Id, Timeout) of
        {ok, #{pid := Pid, epoch := Epoch}} -> {ok, Pid, Epoch};
        {error, Reason} -> {error, Reason}
    end.

own_context() ->
    case quorate_node_table:context(group_leader()) of
        {ok, Id, Epoch} -> {Id, Epoch};
        error -> error(not_in_sandbox)
    end.
