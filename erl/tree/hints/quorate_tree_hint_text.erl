%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The words of quorate_tree_hints, in the language of the user's module. A message names the
%% module, what was seen and where, a change that cures it, and the setting that accepts it. Of a
%% state or a message it shows only atoms, because whoever reads logs or health needn't have the
%% right to see states. Pure.
-module(quorate_tree_hint_text).

-export([text/3, message/3, together/1, short/2, in_general/1]).

-export_type([evidence/0, effect/0, callback/0]).

%% Every key is optional.
%%
%%   effect   what the server has done
%%   during   the part of its start that did it, or has begun the message or task that did
%%   message  the tag of that message
%%   has_pid  what it has sent contains a pid of the tree
%%   guard    why `restoring/0' can't help; `ignored': it was true, and the effect came anyway
%%   name     of the table, the registry or the scope, or the module of a function
%%   field    the keys in the state that lead to the value
%%
%% `after_start' has the messages that its start has asked for. `candidates' stands for
%% `callback' if the trace can't tell.
-type evidence() :: #{effect => effect(),
                      during => init | continue | event | message | task | sibling | start,
                      message => atom(), has_pid => boolean(),
                      guard => works | no_name | adapter | ignored, name => atom(),
                      field => [term()], callback => callback(), after_start => [callback()],
                      candidates => [callback()],
                      place => {file:filename_all(), Lines :: [pos_integer()]}}.
%% `event' stands for the callbacks of a state machine. `module' is that of another server.
-type callback() :: #{name := atom(), message => atom(), module => module()}.
%% `To' is a registered name or a module, or else `undefined'.
-type effect() :: {dispatch | lookup, Registry :: atom()} | {cast | send, To :: atom()}
                | {ask, To :: atom()} | {call, mfa()} | reply | reads
                | {starts, task | process | server} | {subscribes, key | group}.

%% @doc Returns a hint without the setting that accepts it.
-spec text(module(), quorate_tree_config:hint(), evidence()) -> binary().
text(Module, Reason, Evidence) ->
    Syntax = quorate_wording:syntax(Module),
    Name = value(Syntax, Module),
    Change = for_behaviour(change(Reason, Evidence#{module => Name}), Module),
    words(Syntax, [Name, " ", seen(Reason, Evidence), where(Evidence), " ", not_cured(Evidence),
                   Change, others(Reason)]).

-spec message(module(), quorate_tree_config:hint(), Text :: binary()) -> binary().
message(Module, Reason, Text) ->
    <<Text/binary, " If it is harmless, accept it with ", (accept(Module, [Reason]))/binary>>.

%% @doc Takes the hints about one module. A second line of configuration would replace the first, so
%% one line accepts them all.
-spec together([quorate_tree_hint_table:hint(), ...]) -> binary().
together([#{module := Module}, _ | _] = Hints) ->
    Name = value(quorate_wording:syntax(Module), Module),
    iolist_to_binary(
      [unicode:characters_to_binary(Name), " has ", integer_to_list(length(Hints)), " hints.\n",
       [["\n* ", atom_to_binary(Reason), ": ", maps:get(text, Hint, Message), "\n"]
        || #{reason := Reason, message := Message} = Hint <- Hints],
       "\nAccept those that are harmless, as in ",
       accept(Module, [Reason || #{reason := Reason} <- Hints])]);
together(Hints) ->
    iolist_to_binary(lists:join("\n\n", [Message || #{message := Message} <- Hints])).

%% @doc Returns at most 255 bytes, for a health note.
-spec short(module(), quorate_tree_config:hint()) -> binary().
short(Module, Reason) ->
    Syntax = quorate_wording:syntax(Module),
    Parts = [{value, Module}, " ", summary(Reason), " (", atom_to_list(Reason), ")"],
    quorate_untrusted:text(words(Syntax, Parts), 255).

%% @doc For an isolated tree, whose own words may be anything.
-spec in_general(quorate_tree_config:hint()) -> binary().
in_general(Reason) -> words(elixir, ["It ", summary(Reason), ". The log has the details."]).

%% Internals: what was seen, and why that is a problem

seen(start_effect, Evidence) ->
    [effect(Evidence), " ", during(Evidence), ". That runs again at each move and wake, before "
     "the saved state is back, so the effect is repeated with the first state."];
seen(pid_handed_out, #{effect := reply}) ->
    "replies with its own pid. That pid is dead after a move or sleep, and calls to it aren't "
    "saved.";
seen(pid_handed_out, Evidence) ->
    [effect(Evidence), " with a pid of its tree. That pid is dead after a move or sleep."];
seen(outside_table, Evidence) ->
    ["writes to the ETS table", name(Evidence), ", which is outside its tree. Each node has its "
     "own copy of that table, so the rows are missing on other nodes, and after a move."];
seen(local_registry, Evidence) ->
    ["uses the Registry", name(Evidence), ", which knows only the processes of one node. In a "
     "cluster the tree often runs on another node than those processes."];
seen(terminate_effect, Evidence) ->
    [effect(Evidence), " in terminate after a crash. The tree then continues from its saved state, "
     "which doesn't know of that effect."];
seen(pg_monitor, _) ->
    ["calls ", {mfa, pg, monitor, 2}, " after init. That subscription isn't saved, so joins and "
     "leaves stop arriving after a move or sleep."];
seen(founder, _) ->
    "monitors a process from its start arguments in init, and has gone on without it. init runs "
    "again with the same arguments at each move and wake, and then gets a DOWN before the saved "
    "state is back.";
seen(monotonic_time, Evidence) ->
    ["keeps a monotonic time", field(Evidence), ". Each node has its own monotonic clock, so that "
     "value is wrong after a move or a restart of the node."];
seen(anonymous_function, Evidence) ->
    Of = case Evidence of
             #{name := _} -> [" of", name(Evidence)];
             #{} -> []
         end,
    ["keeps an anonymous function", Of,
     " in its state or a table. After you deploy any change of that function's module, the saved "
     "state can't be restored, and the tree doesn't start."];
seen(ignored_down, _) ->
    ["runs a linked task, and doesn't trap exits. If its node is lost, the task is gone, and the "
     "server continues with a DOWN whose reason is ", {value, interrupted}, ". Without Quorate it "
     "would have crashed with the task, so it probably ignores that DOWN and waits forever."];
seen(unsaved_cast, _) ->
    "changes its state on a cast from outside its tree. That change is saved up to a second later, "
    "so the loss of its node undoes it, even if the server has already announced it.";
seen(missed_broadcast, Evidence) ->
    [case Evidence of
         #{effect := {subscribes, group}} -> "joins a group of";
         #{} -> "subscribes to a topic of"
     end, name(Evidence), ". It misses all broadcasts while it moves, sleeps or restarts."];
seen(interrupted_work, #{effect := {starts, server}}) ->
    "starts a server that is no child of its tree. That server isn't saved, and a move ends it.";
seen(interrupted_work, Evidence) ->
    [case Evidence of
         #{effect := {starts, process}} -> "spawns a process";
         #{} -> "starts a task"
     end, ". The loss of its node interrupts that work, and nothing starts it again, while the "
     "server continues elsewhere from its saved state."];
seen(local_storage, Evidence) ->
    [effect(Evidence), ". That data stays on its node, so it is missing after a move, and ends up "
     "split over the nodes."];
seen(called_by_pid, _) ->
    "gets calls from outside its tree by its own pid or a node-local name, as a member of a pg "
    "group does. Their replies don't wait for a save, so the loss of its node undoes answered "
    "calls.";
seen(looked_up_pid, _) ->
    "gets or keeps a looked-up pid of a tree, and doesn't monitor it. Such a pid is a relay, and "
    "each node has another one. So two pids of the same process may not be equal, and that pid "
    "exits with its node.";
seen(duplicate_child, #{name := Child}) ->
    ["has started a ", {value, Child}, " in a restore, which matches no saved child. So each move "
     "and wake adds one to those that are restored."];
seen(duplicate_child, _) ->
    "was started in a restore, and matches no saved child. So each move and wake adds one to those "
    "that are restored.";
seen(state_from_database, #{effect := reads}) ->
    "reads from the database while it starts. The saved state then replaces what it has read, and "
    "after a crash that state can be older than the database.";
seen(state_from_database, _) ->
    "seems to load its state from a database: init has returned the state that was saved, and not "
    "what it returned before. After a crash the saved state can be older than the database, and "
    "would replace what init has loaded.".

effect(#{effect := {dispatch, Registry}}) -> ["broadcasts through ", {value, Registry}];
effect(#{effect := {cast, To}}) -> ["casts to ", receiver(To)];
effect(#{effect := {ask, 'Elixir.DBConnection.ConnectionPool'}}) -> "uses the database";
effect(#{effect := {ask, To}}) -> ["calls ", receiver(To)];
effect(#{effect := {send, To}}) -> ["sends a message to ", receiver(To)];
effect(#{effect := {call, {Module, Function, _}}})
  when Module =:= 'Elixir.Ecto.Repo.Schema'; Module =:= 'Elixir.Ecto.Repo.Queryable' ->
    ["writes to the database (Repo.", key(Function), ")"];
effect(#{effect := {call, {Module, Function, Arity}}}) ->
    ["writes with ", {mfa, Module, Function, Arity}];
effect(_) -> "sends a message".

where(#{callback := Callback} = Evidence) ->
    [" Seen in ", callback(Callback), [[", at ", Place] || Place <- place(Evidence)], "."];
where(Evidence) ->
    [[" See ", Place, "."] || Place <- place(Evidence)].

callback(#{module := Module} = Callback) ->
    [{value, Module}, ", in ", callback(maps:remove(module, Callback))];
callback(#{name := event} = Callback) -> ["its callback for the event", tag(Callback)];
callback(#{name := Name, message := _} = Callback) ->
    [atom_to_list(Name), ", for the message", tag(Callback)];
callback(#{name := Name}) -> atom_to_list(Name).

place(#{place := {File, Lines}}) ->
    Name = quorate_untrusted:text(unicode:characters_to_binary(File), 255),
    case Lines of
        [] -> [[Name]];
        _ -> [[Name, ":", lists:join(" or ", lists:map(fun integer_to_list/1, Lines))]]
    end;
place(_) ->
    [].

receiver(undefined) -> "a process outside its tree";
receiver(To) -> {value, To}.

during(#{during := continue}) -> "in the handle_continue of init";
during(#{during := event}) -> "on the next_event that init returns, or in a state enter call";
during(#{during := message} = Evidence) ->
    ["on the message", tag(Evidence), " that init sends it"];
during(#{during := task}) -> "in a task that init starts, or on its result";
during(#{during := sibling}) -> "through a message or call of its init to a sibling";
during(#{during := start}) -> "right after init, in a callback that init has caused";
during(_) -> "in init".

tag(#{message := Tag}) -> [" ", {value, Tag}];
tag(_) -> [].

name(#{name := Name}) when Name =/= undefined -> [" ", {value, Name}];
name(_) -> [].

field(#{field := [_ | _] = Keys}) ->
    [" in the field ", lists:join(".", lists:map(fun key/1, Keys))];
field(_) -> " in its state or in a timer's message".

key(Key) when is_atom(Key) -> quorate_log:text(atom_to_binary(Key));
key(_) -> "_".

%% Internals: the change

not_cured(#{after_start := _}) -> "It uses after_start, but Quorate hasn't seen this cure there. ";
not_cured(_) -> [].

change(unsaved_cast, _) ->
    ["Use a call, whose reply waits for the save. But two trees that call each other wait until a "
     "timeout. So if this server calls its sender, it needs the cast, which can still be lost. To "
     "make up for that, call ", after_start, " in init. In ", on_started, ", get the current state "
     "from the sender or a database, and ignore later casts that this state already includes. The "
     "cast is then harmless."];
change(missed_broadcast, _) ->
    ["If it needs each message, have the sender address it by its name instead, since such a "
     "message waits for it. Or call ", after_start, " in init, and read the current value in ",
     on_started, ". Subscribe only once: the subscription is saved."];
change(interrupted_work, #{effect := {starts, server}}) ->
    "Start it as the child of a supervisor inside the tree.";
change(interrupted_work, _) ->
    ["Note in the state that the work is running, until it reports its end with a call or a plain "
     "message. Call ", after_start, " in init. In ", on_started, ", start the work again if the "
     "state shows that it was running. It has to be safe to repeat. A DOWN or EXIT with the reason "
     "interrupted arrives before that message, so its clause must not clear that note."];
change(local_storage, _) ->
    "Keep that data in the server's state, or in a database.";
change(called_by_pid, _) ->
    ["Give it a name such as ", via, ", and let its callers use that."];
change(looked_up_pid, _) ->
    "Pass, keep and compare the key of that process instead, and build its name to call it.";
change(duplicate_child, #{guard := Guard}) when Guard =/= works ->
    ["Call ", after_start, " in init. In ", on_started, ", start the child only if the state has "
     "none yet."];
change(duplicate_child, _) ->
    ["Start that child only if ", restoring, " is false. A restore starts the saved children, and "
     "puts their new pids into the saved state. But it can't start a temporary child whose first "
     "start was within milliseconds of init. Start such a child on the message of ", after_start,
     ", if the state has none yet."];
change(start_effect, #{has_pid := true}) ->
    ["The message has the server's pid, which is new after each start. So call ", after_start,
     " in init, and send the message from ", on_started, ", which has the saved state."];
change(start_effect, #{guard := no_name} = Evidence) ->
    ["Give this child a name, since ", restoring, " is always false without one, and ",
     wrap(Evidence), ".", children(), " If it has to happen at each start, use ", after_start,
     " instead."];
change(start_effect, #{guard := adapter}) ->
    [restoring, " is always false for a child with an adapter. So call ", after_start, " in init, "
     "and do it in ", on_started, ", if the restored state shows that it is still due."];
%% A guarded task would be lost if a kill interrupted it.
change(start_effect, #{during := task}) ->
    ["Call ", after_start, " in init, and start the task in ", on_started, ", if the restored "
     "state shows that it is still due."];
change(start_effect, #{guard := ignored} = Evidence) ->
    ["It asks ", restoring, ", but this effect has still happened in a restore: ", wrap(Evidence),
     " too.", children()];
change(start_effect, Evidence) ->
    ["To do it only at the first start, ", wrap(Evidence), ".", children(),
     " If terminate undoes it, it must not do so after a crash. If it has to happen at each start, "
     "call ", after_start, " in init, and do it in ", on_started, "."];
change(pid_handed_out, _) ->
    ["Hand out the server's name instead, such as ", via, ", and let the receiver call that. It "
     "can monitor the result of looking that name up, which lasts through moves. Or "
     "call ", after_start, " in init, and send the new pid from ", on_started, "."];
change(outside_table, #{during := _} = Evidence) ->
    [change(outside_table, #{}), " Each start repeats that write with the first state, wherever "
     "the rows are, so also ", wrap(Evidence), "."];
change(outside_table, _) ->
    "Keep these rows in the server's state, or in a table that its init creates. If other "
    "processes read them, put them into a database or a tree of their own.";
change(local_registry, #{effect := {lookup, _}}) ->
    "For unique keys, add `alias Quorate.Tree.Registry` to the modules that register and look up, "
    "and start those processes as trees. For duplicate keys, use :pg.join and :pg.get_members.";
change(local_registry, _) ->
    ["Subscribe with ", {mfa, pg, join, 2}, " and send to ", {mfa, pg, get_members, 1},
     ", or use Phoenix.PubSub. But these reach all nodes, so a subscriber that your application "
     "starts on every node would get each message once for each node. Make such a subscriber a "
     "singleton tree instead, and send to its name."];
change(terminate_effect, _) ->
    ["Do that only if the reason is ", {value, normal}, ", ", {value, shutdown}, " or ",
     shutdown_with_detail, ", and add ", terminate, " for all other reasons. If the server traps "
     "exits, leave out ", {value, shutdown}, " too, which then comes with each move and sleep."];
change(pg_monitor, _) ->
    ["Call ", after_start, " in init. In ", on_started, ", monitor the groups that the state lists "
     "again, and store the new references and members."];
change(founder, #{guard := adapter}) ->
    ["Call ", after_start, " in init, and make the monitor in ", on_started, ", if the restored "
     "state still has that process."];
change(founder, Evidence) ->
    [case Evidence of
         #{guard := no_name} -> ["Give this child a name, since ", restoring, " is always false "
                                 "without one. "];
         #{} -> []
     end, "Skip the monitor, and whatever else init does with that process, if ", restoring,
     " is true. The saved state brings its own monitors."];
change(monotonic_time, _) ->
    ["Use ", system_time, " in place of ", monotonic_time, ", wherever that value is set or "
     "compared."];
change(anonymous_function, _) ->
    ["Keep data instead, or a public function with its module, as in ", named_function, ". In "
     "place of a closure, keep its module, function and arguments."];
change(ignored_down, _) ->
    ["Call ", after_start, " in init. In ", on_started, ", start the task again if the state shows "
     "that it was running, and replace its reference."];
change(state_from_database, #{module := Name}) ->
    ["Only if the database holds the whole state, mark the server as fresh with ", {fresh, Name},
     ": nothing of it is saved then, not even timers. An ETS table is no such database. Otherwise "
     "call ", after_start, " in init, and load the stored fields again in ", on_started, ". They "
     "may then have the change of an interrupted call, which the other fields lack. So store with "
     "each change whatever prevents its repetition, such as the phase of a game."].

%% What leads to an effect may also start children, which a restore may not start again.
children() -> " Guard only the effect: keep each start_child and start_link outside the guard.".

wrap(#{during := During}) when During =:= message; During =:= sibling ->
    ["wrap the line of init that sends this message in ", guard];
wrap(#{during := event}) ->
    ["leave out the next_event of init, or skip that part of the state enter call, if ", restoring,
     " is true"];
wrap(#{during := task}) -> ["wrap the line that starts the task in ", guard];
wrap(#{during := start}) -> ["wrap that line, or the line of init that causes it, in ", guard];
wrap(_) -> ["wrap that line, or the call that leads to it, in ", guard].

others(Reason) ->
    case lists:member(Reason, [start_effect, outside_table, local_registry, unsaved_cast,
                               interrupted_work, local_storage]) of
        true -> " Only the first case in a module is named, so look for others.";
        false -> ""
    end.

%% A state machine has no `handle_info'.
for_behaviour(Parts, Module) when is_list(Parts) -> [for_behaviour(Part, Module) || Part <- Parts];
for_behaviour(on_started, Module) ->
    case {erlang:function_exported(Module, callback_mode, 0),
          erlang:function_exported(Module, handle_event, 4)} of
        {true, true} -> on_started_event;
        {true, false} -> on_started_in_state;
        {false, _} -> on_started
    end;
for_behaviour(Part, _) ->
    Part.

summary(start_effect) ->
    ["repeats an effect of its init at each start; guard it with ", restoring, ", or use ",
     after_start];
summary(pid_handed_out) -> "hands out a pid, which is dead after a move; hand out a name";
summary(outside_table) ->
    "writes to an ETS table outside its tree, which stays on its node; keep the rows in the tree";
summary(local_registry) ->
    "uses a Registry that knows only one node; use pg, or the tree's Registry";
summary(terminate_effect) ->
    "has an effect in terminate after a crash, but its state returns; act only on normal and "
    "shutdown";
summary(pg_monitor) -> ["monitors a pg group after init, which a move ends; use ", after_start];
summary(founder) ->
    ["monitors a start argument that has left, at each start; guard that with ", restoring];
summary(monotonic_time) ->
    "keeps a monotonic time, which is wrong on another node; use system time";
summary(anonymous_function) ->
    "keeps an anonymous function, so new code can't restore its state; use a named function";
summary(ignored_down) ->
    ["may wait forever for an interrupted task; restart it with ", after_start];
summary(unsaved_cast) -> "changes its state on a cast, which a lost node undoes; use a call";
summary(missed_broadcast) ->
    ["misses broadcasts in each move; send to its name, or reload with ", after_start];
summary(interrupted_work) ->
    ["starts work that a lost node interrupts; restart it with ", after_start];
summary(local_storage) ->
    "writes files or persistent terms, which stay on its node; use its state or a database";
summary(called_by_pid) -> "is called by its own pid, and those calls aren't saved; call its name";
summary(looked_up_pid) -> "uses a looked-up pid, which differs on each node; use the key";
summary(duplicate_child) -> ["adds a child at each restore; guard that start with ", restoring];
summary(state_from_database) ->
    ["seems to load its state from a database, and may fall behind; reload with ", after_start].

%% Internals: code in either language

accept(Module, Reasons) ->
    Syntax = quorate_wording:syntax(Module),
    Listed = lists:join(", ", [value(Syntax, Reason) || Reason <- Reasons]),
    words(Syntax, [{accept, value(Syntax, Module), Listed}]).

words(Syntax, Parts) -> <<_/binary>> = unicode:characters_to_binary(expand(Syntax, Parts)).

expand(Syntax, Parts) when is_list(Parts) -> [expand(Syntax, Part) || Part <- Parts];
expand(_, Text) when is_integer(Text); is_binary(Text) -> Text;
expand(Syntax, {value, Atom}) -> value(Syntax, Atom);
expand(Syntax, {mfa, Module, Function, Arity}) ->
    Dot = case Syntax of elixir -> "."; erlang -> ":" end,
    [value(Syntax, Module), Dot, key(Function), "/", integer_to_list(Arity)];
expand(Syntax, Code) -> ["`", code(Syntax, Code), "`"].

value(Syntax, Atom) -> quorate_wording:say(Syntax, {value, Atom}).

code(elixir, {accept, Module, Reason}) ->
    ["config :quorate, tree_accepts: %{", Module, " => [", Reason, "]}"];
code(erlang, {accept, Module, Reason}) ->
    ["{quorate, [{tree_accepts, #{", Module, " => [", Reason, "]}}]}"];
code(elixir, {fresh, Module}) -> ["config :quorate, tree_rules: %{", Module, " => :fresh}"];
code(erlang, {fresh, Module}) -> ["{quorate, [{tree_rules, #{", Module, " => fresh}}]}"];
code(elixir, restoring) -> "Quorate.Tree.restoring?()";
code(erlang, restoring) -> "quorate_tree:restoring()";
code(elixir, guard) -> "unless Quorate.Tree.restoring?() do ... end";
code(erlang, guard) -> "case quorate_tree:restoring() of true -> ok; false -> ... end";
code(elixir, after_start) -> "Quorate.Tree.after_start(:started)";
code(erlang, after_start) -> "quorate_tree:after_start(started)";
code(elixir, on_started) -> "handle_info(:started, state)";
code(erlang, on_started) -> "handle_info(started, State)";
code(elixir, on_started_event) -> "handle_event(:info, :started, state, data)";
code(erlang, on_started_event) -> "handle_event(info, started, State, Data)";
code(elixir, on_started_in_state) -> "state_name(:info, :started, data)";
code(erlang, on_started_in_state) -> "StateName(info, started, Data)";
code(elixir, via) -> "{:via, Quorate.Tree.Registry, {MyRegistry, key}}";
code(erlang, via) -> "{via, quorate_tree, Id}";
code(elixir, terminate) -> "def terminate(_reason, _state), do: :ok";
code(erlang, terminate) -> "terminate(_Reason, _State) -> ok";
code(elixir, shutdown_with_detail) -> "{:shutdown, _}";
code(erlang, shutdown_with_detail) -> "{shutdown, _}";
code(elixir, named_function) -> "&MyModule.function/1";
code(erlang, named_function) -> "fun my_module:function/1";
code(elixir, system_time) -> "System.system_time";
code(erlang, system_time) -> "erlang:system_time";
code(elixir, monotonic_time) -> "System.monotonic_time";
code(erlang, monotonic_time) -> "erlang:monotonic_time".
