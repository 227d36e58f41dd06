%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks what a callback of a server has returned, and brings it into one form. The same
%% clauses that refuse a value say why, so a message can't differ from the rule. Pure.
-module(quorate_server_returns).

-export([parse/2]).

-export_type([result/0]).

%% The reply, if any; the new state (with `stop' the server then sleeps) or a deletion; the actions.
-type result() :: {{ok, Reply :: term()} | none, {state | stop, State :: term()} | delete,
                   [tuple()]}.

-import(quorate_wording, [kind/1, suggestion/2]).

%% Each call runs these.
-compile({inline, [split/2]}).

%% March 1973 in Unix milliseconds. A smaller number is a delay, or a time in seconds.
-define(TIME_MIN, 100000000000).
%% September 2001 in Unix seconds.
-define(SECONDS_MIN, 1000000000).
-define(TAGS, [ok, error, reply, noreply, stop, delete, ignore]).

%% @doc Jobs and messages get the defaults of their options. The error never has the state in it.
-spec parse(Callback :: atom(), term()) -> {ok, result()} | {error, quorate_wording:text()}.
parse(Callback, Returned) ->
    case split(Callback, Returned) of
        {_, _, []} = Result ->
            {ok, Result};
        {Reply, Next, Actions} ->
            try {ok, {Reply, Next, actions(Actions, Next)}}
            catch throw:{?MODULE, Why} -> {error, Why}
            end;
        error ->
            {error, {"it must return ~ts; got ~ts~ts",
                     [{forms(Callback), []}, outline(Returned), advice(Callback, Returned)]}}
    end.

%% Internals: the tuple

%% Their callers take the valid results of these two themselves.
split(Callback, _) when Callback =:= init; Callback =:= project -> error;
split(resume, {ok, State}) -> {none, {state, State}, []};
split(resume, {ok, State, Actions}) -> {none, {state, State}, Actions};
split(resume, _) -> error;
%% Its caller takes `same' itself.
split(update_all, delete) -> {none, delete, []};
split(update_all, Returned) -> split(resume, Returned);
split(handle_delete, Actions) when is_list(Actions) -> {none, delete, Actions};
split(handle_delete, _) -> error;
split(handle_call, {reply, Reply, State}) -> {{ok, Reply}, {state, State}, []};
split(handle_call, {reply, Reply, State, Actions}) -> {{ok, Reply}, {state, State}, Actions};
split(handle_call, {stop, _, Reply, State}) -> {{ok, Reply}, {stop, State}, []};
split(handle_call, {stop, _, Reply, State, Actions}) -> {{ok, Reply}, {stop, State}, Actions};
split(handle_call, {delete, Reply}) -> {{ok, Reply}, delete, []};
split(handle_call, {delete, Reply, Actions}) -> {{ok, Reply}, delete, Actions};
split(handle_call, delete) -> error;
split(_, {noreply, State}) -> {none, {state, State}, []};
split(_, {noreply, State, Actions}) -> {none, {state, State}, Actions};
split(_, {stop, _, State}) -> {none, {stop, State}, []};
split(_, {stop, _, State, Actions}) -> {none, {stop, State}, Actions};
split(_, delete) -> {none, delete, []};
split(_, {delete, Actions}) -> {none, delete, Actions};
split(_, _) -> error.

forms(init) ->
    "{:ok, State}";
forms(project) ->
    ":ok";
forms(resume) ->
    "{:ok, State} or {:ok, State, Actions}";
forms(update_all) ->
    ":same, {:ok, State}, {:ok, State, Actions} or :delete";
forms(handle_delete) ->
    "a list of actions, which may be empty";
forms(handle_call) ->
    "{:reply, Reply, State}, {:noreply, State}, {:stop, Reason, Reply, State} or {:delete, Reply}, "
        "each with a list of actions as an optional last element";
forms(_) ->
    "{:noreply, State}, {:noreply, State, Actions}, {:stop, Reason, State}, "
        "{:stop, Reason, State, Actions}, :delete or {:delete, Actions}".

%% An atom, or the first element of a tuple, may be a state too, unless it resembles a tag.
outline(Returned) ->
    case quorate_wording:near(tag(Returned), [nil | ?TAGS]) of
        {ok, _} -> {value, Returned};
        none -> kind(Returned)
    end.

tag(Tuple) when is_atom(element(1, Tuple)) -> element(1, Tuple);
tag(Atom) when is_atom(Atom) -> Atom;
tag(_) -> [].

advice(Callback, Returned) ->
    Tag = tag(Returned),
    case {Callback, quorate_wording:near(Tag, ?TAGS)} of
        {project, _} ->
            {". End it with :ok once the row is written, and raise if that has failed", []};
        {_, {ok, Meant}} when Meant =/= Tag ->
            {"; did you mean ~ts?", [{value, Meant}]};
        {init, {ok, ok}} when tuple_size(Returned) > 2 ->
            {". For work at the start, return actions from resume/2", []};
        {init, {ok, _}} when Tag =/= ok ->
            {". To refuse a key, raise an exception", []};
        {resume, {ok, _}} when Tag =:= stop; Tag =:= delete ->
            {". It runs before the request that needs the state; set a timer with {:in, 0}, and "
             "stop or delete in handle_timer/3", []};
        {_, {ok, reply}} when Callback =/= handle_call ->
            {". Only handle_call/3 has a caller; answer an earlier call with the action "
             "{:reply, From, Reply}", []};
        _ ->
            {"", []}
    end.

%% Internals: actions

actions(Actions, Next) when length(Actions) >= 0 ->
    [beside(Next, action(Action)) || Action <- Actions];
actions(Ms, {state, _}) when is_integer(Ms); Ms =:= infinity ->
    refuse("a server has no timeout; in its place return a list of actions, such as "
           "[{:timer, Name, {:in, Ms}, Payload}], or use the option :sleep_after", []);
actions(hibernate, _) ->
    refuse("leave out :hibernate; an idle server hibernates, and sleeps after :sleep_after", []);
actions({continue, _}, _) ->
    refuse("a server has no handle_continue/2; in place of {:continue, _} return a list of "
           "actions, such as [{:async, Name, Fun}]", []);
actions(Other, _) ->
    case quorate_server_action_table:find(tag(Other)) of
        none -> refuse("its last element must be a list of actions; got ~ts", [kind(Other)]);
        _ -> refuse("actions are a list, also a single action: [~ts]", [{value, Other}])
    end.

beside(Next, Action) ->
    case Next =:= delete andalso quorate_server_action_table:has(needs_state, Action) of
        true -> refuse("the action ~ts can't go with a deletion, which ends all jobs, tasks and "
                       "timers; keep the state, and delete it in the callback that this action "
                       "causes", [{value, element(1, Action)}]);
        false -> Action
    end.

action(Action) when is_atom(element(1, Action)) ->
    Name = element(1, Action),
    case quorate_server_action_table:find(Name) of
        none -> refuse("unknown action ~ts; ~ts", [{value, Name}, instead(Name)]);
        #{has_options := true, elements := Kinds} = Row
          when tuple_size(Action) =:= length(Kinds) + 1 ->
            checked(erlang:append_element(Action, []), Kinds ++ [any], Row);
        #{has_options := true, elements := Kinds} = Row -> checked(Action, Kinds ++ [any], Row);
        #{elements := Kinds} = Row -> checked(Action, Kinds, Row)
    end;
action(Other) ->
    refuse("an action is a tuple such as {:publish, Event}; got ~ts. The actions are one flat "
           "list, and come after the state", [case Other of nil -> {value, nil}; _ -> kind(Other)
                                              end]).

checked(Action, Kinds, #{expected := Form}) ->
    case are(Kinds, tl(tuple_to_list(Action))) of
        true -> read(Action);
        false -> invalid(Action, {"expected " ++ Form, []})
    end.

are([Kind | Kinds], [Element | Elements]) -> is(Kind, Element) andalso are(Kinds, Elements);
are(Kinds, Elements) -> Kinds =:= [] andalso Elements =:= [].

is(any, _) -> true;
is(function, Fun) -> is_function(Fun, 0);
is(from, {Pid, _}) -> is_pid(Pid);
is(call, {Module, Function, Args}) when length(Args) >= 0 ->
    is_atom(Module) andalso is_atom(Function);
is(server, {Module, _}) -> is_atom(Module);
is(_, _) -> false.

%% Reads the times and options in an action of the right shape.
read({timer, Name, {cron, Expression, Zone}, Payload} = Action) ->
    case quorate_cron:read(Expression, Zone) of
        {ok, Schedule} -> {timer, Name, Schedule, Payload};
        {error, Why} -> invalid(Action, Why)
    end;
read({timer, _, Time, _} = Action) ->
    case check_time(Time) of
        ok -> Action;
        Why -> invalid(Action, Why)
    end;
read({job, Name, Call, Options} = Action) ->
    case quorate_server_job_options:parse(Options) of
        {ok, Fields} -> {job, Name, Call, Fields};
        {error, Option} -> invalid(Action, quorate_server_job_options:explain(Option))
    end;
read({signal, _, Signal, _} = Action) ->
    case byte_size(quorate_untrusted:key(Signal)) =< quorate_outbox:name_max() of
        true -> Action;
        false -> invalid(Action, {"the name of a signal can be up to 1 KiB; put data in its value",
                                  []})
    end;
read({send, To, Message, Options} = Action) ->
    case max_attempts(Options) of
        {ok, Max} -> {send, To, Message, Max};
        {error, Why} -> invalid(Action, Why)
    end;
read(Action) ->
    Action.

%% The advice after a semicolon is for a wrong tuple, not for a wrong name.
instead(Unknown) ->
    Rows = quorate_server_action_table:rows(),
    case [Form || {_, #{habits := All, expected := Form}} <- Rows, lists:member(Unknown, All)] of
        [Form] -> {"use " ++ hd(string:split(Form, ";")), []};
        [] -> suggestion(Unknown, [Name || {Name, _} <- Rows])
    end.

check_time(Time) when element(1, Time) =:= cron ->
    {"expected {:cron, Expression, Zone}, with a time zone such as \"Etc/UTC\"", []};
check_time({every, Ms}) ->
    case quorate_timers:every(Ms, none, 0) of
        error -> {"{:every, Ms} takes a positive integer; got ~ts", [{value, Ms}]};
        _ -> ok
    end;
%% Nobody means 0 as a delay that has to pass.
check_time(Ms) when is_integer(Ms), Ms > 0, Ms < ?TIME_MIN ->
    {"a plain number is a Unix time in milliseconds, so this timer would fire at once; for a "
     "delay write {:in, ~ts}", [{value, Ms}]};
check_time({at, At}) when is_integer(At), At >= ?SECONDS_MIN, At < ?TIME_MIN ->
    {"{:at, Time} takes Unix milliseconds, and ~ts looks like seconds; multiply it by 1000",
     [{value, At}]};
check_time(Time) ->
    case {quorate_timers:time(Time, os:system_time(millisecond)), Time} of
        {error, {in, Ms}} ->
            {"{:in, Ms} takes an integer of 0 or more, and ends before the year 10000; got ~ts",
             [{value, Ms}]};
        {error, {at, At}} ->
            {"{:at, Time} takes a DateTime or Unix milliseconds; got ~ts", [{value, At}]};
        {error, _} ->
            {"its time is {:in, Ms}, {:at, Time} or {:every, Ms}, or {:cron, Expression, Zone}; "
             "got ~ts", [{value, Time}]};
        _ ->
            ok
    end.

max_attempts([]) ->
    {ok, quorate_server_option_table:implied(job, max_attempts)};
max_attempts([{max_attempts, _} = Option]) ->
    case quorate_server_job_options:parse([Option]) of
        {ok, #{max := Max}} -> {ok, Max};
        {error, _} -> {error, quorate_server_job_options:explain(Option)}
    end;
max_attempts(#{} = Options) -> max_attempts(maps:to_list(Options));
max_attempts(_) ->
    {error, {"its only option is :max_attempts; to send later, set a timer that sends", []}}.

-spec invalid(tuple(), quorate_wording:text()) -> no_return().
invalid(Action, Why) when tuple_size(Action) > 2, is_atom(element(2, Action)) ->
    refuse("the action {~ts, ~ts, ...} is invalid: ~ts",
           [{value, element(1, Action)}, {value, element(2, Action)}, Why]);
invalid(Action, Why) ->
    refuse("the action ~ts is invalid: ~ts", [{value, Action}, Why]).

-spec refuse(string(), [quorate_wording:argument()]) -> no_return().
refuse(Format, Arguments) -> throw({?MODULE, {Format, Arguments}}).
