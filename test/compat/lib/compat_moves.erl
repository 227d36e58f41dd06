%% SPDX-License-Identifier: Apache-2.0
%% The functions for moves, sleep, placement and monitoring, on a member with two workers. The
%% same calls are made by rpc, by the module `quorate' and by the Elixir modules.
-module(compat_moves).
-export([answers/1]).
-import(compat, [on/2, work/1]).

-define(MEMBER, 'moves@127.0.0.1').
-define(BALANCER, "LoadRebalancer").

%% [{Label, Answer}]. Last: a function that gets the member before it ends.
answers(Last) ->
    Member = compat:member(?MEMBER, 4, work("moves"),
                           ["--lease-profile", "patient", "--rebalance", "none"]),
    ok = compat:ready(Member),
    Settings = [{member, {existing, [?MEMBER]}}, {ownership_journal, off}, {lookups, memory},
                {max_load, #{memory => 100}},
                {capacity, #{cpu => 8000, memory => 8192, sandboxes => 500}}],
    [Worker | _] = Workers = [begin
        _ = compat_shop:build(work(""), N),
        Started = compat_shop:worker("m" ++ integer_to_list(N), work(""), N, Settings),
        ok = compat_shop:await(?MEMBER, N),
        Started
    end || N <- [1, 2]],
    true = compat:await(attached, fun() ->
        length([up || #{up := true} <- compat:ask(?MEMBER, quorate, workers, [])]) =:= 2
    end),
    Nodes = [Node || #{node := Node} <- Workers],
    ok = on(Worker, fun compat:start_elixir/0),
    Forms = [member, erlang, elixir],
    Moves = [on(Worker, fun() -> scenario(Form, Nodes) end) || Form <- Forms],
    ok = on(Worker, fun() -> compat_box:exceed_budget(<<"greedy">>) end),
    Features = [on(Worker, fun() -> compat_features:scenario(Form, ?MEMBER, Nodes) end)
                || Form <- Forms],
    Finished = on(Worker, fun() -> compat_features:finish(?MEMBER) end),
    ok = Last(?MEMBER),
    lists:foreach(fun compat:kill_node/1, Workers),
    _ = compat:kill(Member),
    lists:append(Moves ++ Features) ++ Finished.

scenario(Form, Nodes) ->
    put(answers, []),
    Tell = fun(Label, Name, Arguments) -> tell(Form, Label, Name, Arguments) end,
    Id = atom_to_binary(Form),
    sandbox(Tell, Id, Nodes),
    workers(Tell, Nodes),
    balance(Tell),
    monitoring(Tell),
    ok = quorate:stop_sandbox(Id),
    lists:reverse(get(answers)).

sandbox(Tell, Id, Nodes) ->
    Spec = {compat_box, start_link, [x]},
    Options = #{resources => #{cpu => 10, memory => 10}, checkpoint => #{interval => 60000},
                sleep_after => 600000, allow_move => compat_box,
                placement => #{forbidden => #{zone => nowhere}, preferred => #{zone => a},
                               group => boxes, max_per_worker => 5}},
    Tell("", ensure_sandbox, [Id, Spec, Options]),
    Tell(" again", ensure_sandbox, [Id, Spec]),
    Tell("", await_sandbox, [Id]),
    Tell(" nobody", await_sandbox, [<<"nobody">>, #{timeout => 100}]),
    Tell("", call, [Id, label]),
    Tell(" nobody", call, [<<"nobody">>, label, 1000]),
    Tell("", via, [Id]),
    Tell("", explain, [Id]),
    Tell(" nobody", explain, [<<"nobody">>]),
    Tell("", change_sandbox, [Id, #{priority => 2, sleep_after => infinity}]),
    Tell(" unknown option", change_sandbox, [Id, #{color => red}]),
    {ok, #{worker := From}} = quorate:sandbox(Id),
    Tell("", move_sandbox, [Id, hd(Nodes -- [From])]),
    Tell(" to nobody", move_sandbox, [Id, 'nobody@127.0.0.1', #{timeout => 4000}]),
    Tell("", pin, [Id]),
    Tell("", unpin, [Id]),
    Tell("", sleep, [Id]),
    true = compat:await(sleeps, fun() ->
        {ok, #{status := Status}} = quorate:sandbox(Id),
        Status =:= sleeping
    end),
    Tell(" that sleeps", sandbox, [Id]),
    Tell("", wake, [Id]),
    Tell(" that runs", wake, [Id, #{timeout => 4000}]),
    Tell(" that runs", retry_sandbox, [Id]),
    Tell("", discard_copies, [Id]),
    _ = [Tell(" nobody", Name, [<<"nobody">>]) || Name <- [pin, unpin, sleep, wake, retry_sandbox]],
    ok.

workers(Tell, [Node | _]) ->
    Tell("", label_worker, [Node, #{zone => a, <<"rack">> => <<"7">>}]),
    Tell("", cordon, [Node]),
    Tell("", drain, [Node]),
    Tell("", drain, [Node, #{timeout => 9000}]),
    Tell("", uncordon, [Node]),
    Tell("", label_worker, [Node, #{}]),
    _ = [Tell(" nobody", Name, ['nobody@127.0.0.1']) || Name <- [cordon, uncordon, drain]],
    ok.

balance(Tell) ->
    Tell("", needs_rebalancing, []),
    Tell("", rebalance_cluster, []),
    {ok, Plan} = Tell("", plan_moves, []),
    Tell("", execute_plan, [Plan]),
    {ok, Second} = Tell("", plan_moves, [#{limit => 1}]),
    Tell("", abort_plan, [Second]),
    Tell("", pause_moves, [60000]),
    Tell("", resume_moves, []).

monitoring(Tell) ->
    _ = [Tell("", Name, []) || Name <- [replicas, log_level, cluster_version, heaviest, history,
                                        perform_health_check, node_health_check]],
    Tell(" of a part", set_log_level, [links, debug]),
    Tell("", set_log_level, [all, default]),
    Tell(" unknown part", set_log_level, [nothing, debug]),
    Tell(" clusters", subscribe, [clusters, self()]).

tell(Form, Label, Name, Arguments) ->
    case function(Form, Name) of
        {M, F} ->
            Answer = case Form of
                         member -> compat:ask(?MEMBER, M, F, Arguments);
                         _ -> try apply(M, F, Arguments) catch Class:Why -> {Class, Why} end
                     end,
            Text = io_lib:format("~s ~s:~s/~b~s", [Form, M, F, length(Arguments), Label]),
            put(answers, [{Text, stable(Name, Answer)} | get(answers)]),
            Answer;
        none ->
            ok
    end.

%% What these lists hold depends on the moment and on the machine.
stable(Name, #{} = Answer) when Name =:= heaviest; Name =:= history;
                                Name =:= perform_health_check; Name =:= node_health_check ->
    {words, lists:sort(maps:keys(Answer))};
stable(_, Answer) ->
    Answer.

function(Form, Name) ->
    {Member, Elixir} = maps:get(Name, elsewhere(), {{quorate, Name}, {"", Name}}),
    case {Form, Elixir} of
        {member, _} -> Member;
        {erlang, _} when Name =:= cluster_version -> none;
        {erlang, _} -> {quorate, Name};
        {elixir, none} -> none;
        {elixir, {"", F}} -> {'Elixir.Quorate', F};
        {elixir, {Module, F}} -> {list_to_atom("Elixir.Quorate." ++ Module), F}
    end.

%% The functions that a member or Elixir has under another name, or not at all.
elsewhere() ->
    Same = fun(Name, Member, Elixir) -> {Name, {{Member, Name}, {Elixir, Name}}} end,
    Short = fun(Name, As) -> {Name, {{load_rebalancer, As}, {?BALANCER, As}}} end,
    maps:from_list(
        [{Name, {none, {"", Name}}} || Name <- [await_sandbox, call, via]]
        ++ [{replicas, {{quorate, replicas}, none}},
            {cluster_version, {{quorum_manager, cluster_version}, none}},
            {discard_copies, {{conflict_resolver, discard_copies}, none}},
            Same(explain, node_selector, "NodeSelector"),
            Same(perform_health_check, health_checker, "HealthChecker"),
            Same(node_health_check, health_checker, "HealthChecker"),
            Same(needs_rebalancing, load_rebalancer, ?BALANCER),
            Same(rebalance_cluster, load_rebalancer, ?BALANCER),
            Short(plan_moves, plan), Short(execute_plan, execute), Short(abort_plan, abort),
            Short(pause_moves, pause), Short(resume_moves, resume)]).
