%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Warns of code that is valid, but doesn't do what its author must have meant. A module may
%% have a million servers, so a warning about the module is logged once on each node.
-module(quorate_server_warnings).

-include("../quorate_server_process.hrl").

-export([of_module/2, of_options/3, of_cancels/3]).

%% @doc Warns of callbacks that are never called. An Erlang behaviour can't do that at compile time,
%% and in Elixir a new warning there would fail a build with `--warnings-as-errors'.
-spec of_module(module(), quorate_server_options:options()) -> ok.
of_module(Module, Options) ->
    Effects = "use resume/2, or the actions :after_save and :async",
    Unused = [{terminate, 2, Effects}, {handle_continue, 2, Effects},
              {code_change, 3, "raise the option :vsn, and convert the state in load/2"}],
    lists:foreach(fun(Text) -> once(Module, {Text, []}) end,
                  [lists:concat(["never call ", Name, "/", Arity, "; ", Remedy])
                   || {Name, Arity, Remedy} <- Unused,
                      erlang:function_exported(Module, Name, Arity)]),
    case erlang:function_exported(Module, project, 3) andalso not is_map_key(project, Options)
        andalso not is_map_key(project, quorate_input:map(quorate_input:server_options(Module))) of
        true -> once(Module, {"never call project/3, since the module lacks the option ~ts; with "
                              "false it has no projection, and no warning", [project(Module)]});
        false -> ok
    end.

%% @doc Warns of the changes from the `Stored' options that an existing server can't follow.
-spec of_options(module(), Stored :: map(), quorate_server_options:options()) -> ok.
of_options(Module, Stored, Options) ->
    Removed = [Key || Key <- [store, app, isolation],
                      is_map_key(Key, Stored), not is_map_key(Key, Options)],
    lists:foreach(fun(Key) -> once(Module, kept(Key, Stored)) end, Removed),
    case maps:find(profile, Stored) =:= maps:find(profile, Options) of
        true -> ok;
        false -> once(Module, kept(profile, Options))
    end.

%% @doc Warns of a `cancel' that names a job or a task, and of a `cancel_task' that names a timer,
%% unless the other action is there too. Once for each process, and before the actions take effect.
-spec of_cancels([tuple()], HasJob :: fun((Name :: term()) -> boolean()), #server{}) -> ok.
of_cancels(Actions, HasJob, Server) ->
    lists:foreach(fun({cancel, Name}) -> cancel(cancel, cancel_task, Name, Actions, HasJob, Server);
                     ({cancel_task, Name}) ->
                          cancel(cancel_task, cancel, Name, Actions, HasJob, Server);
                     (_) -> ok
                  end, Actions).

%% Internals

once(Module, Text) ->
    Key = {?MODULE, Module, Text},
    case persistent_term:get(Key, new) of
        new ->
            ok = persistent_term:put(Key, warned),
            logger:warning("quorate: ~ts",
                           [say(Module, {"servers of ~ts ~ts", [{value, Module}, Text]})]);
        warned ->
            ok
    end.

say(Module, Text) -> quorate_wording:say(quorate_wording:syntax(Module), Text).

project(Module) ->
    case quorate_wording:syntax(Module) of
        elixir -> {"project: true", []};
        erlang -> {"project => true", []}
    end.

kept(store, #{store := Store}) ->
    {"that exist keep their :store ~ts, although the option was removed; to move their states, set "
     "it to the store that you want", [{value, Store}]};
kept(app, #{app := App}) ->
    {"that exist keep their :app ~ts, and follow its deployments, since that option can't be "
     "removed; only new servers are without it", [{value, App}]};
kept(isolation, _) ->
    {"that exist stay isolated, since the option :isolation can't be removed: their states are "
     "not trusted. Only new servers are without it", []};
kept(profile, Options) ->
    {"that exist keep their :profile, since that option can't be changed; only new servers get ~ts",
     [case Options of #{profile := New} -> {value, New}; #{} -> {"the default", []} end]}.

cancel(Used, Meant, Name, Actions, HasJob, #server{id = Id, module = Module} = Server) ->
    case finds(Meant, Name, HasJob, Server) andalso not finds(Used, Name, HasJob, Server)
        andalso not lists:member({Meant, Name}, Actions)
        andalso put({?MODULE, Used}, warned) =:= undefined of
        true ->
            Text = {"the action ~ts has no effect on the ~ts ~ts; use ~ts",
                    [{value, Used}, target(Meant), {value, Name}, {value, Meant}]},
            logger:warning("quorate: server ~ts: ~ts", [quorate_log:text(Id), say(Module, Text)]);
        false ->
            ok
    end.

finds(cancel, Name, _, #server{data = #data{store = Store}}) ->
    is_map_key(Name, quorate_server_value:timers(Store));
finds(cancel_task, Name, HasJob, #server{task_names = Names}) ->
    is_map_key(Name, Names) orelse HasJob(Name).

target(cancel) -> {"timer", []};
target(cancel_task) -> {"job or task", []}.
