%% SPDX-License-Identifier: Apache-2.0
%% A state machine that subscribes, polls in a task on its first event, and stores the result.
-module(ct_watched_machine).

-export([init/1, callback_mode/0, handle_event/4]).

init(IsGuarded) ->
    {ok, _} = 'Elixir.Registry':register(topics, settings, []),
    case IsGuarded andalso quorate_tree:restoring() of
        true -> {ok, idle, none};
        false -> {ok, idle, none, {next_event, internal, poll}}
    end.

callback_mode() -> handle_event_function.

handle_event(internal, poll, _, _) ->
    _ = 'Elixir.Task':async(fun() -> timer:sleep(100) end),
    keep_state_and_data;
handle_event(info, {Ref, Result}, _, _) when is_reference(Ref) ->
    true = demonitor(Ref, [flush]),
    {ok, _} = 'Elixir.Ecto.Repo.Schema':insert(repo, name, Result, []),
    keep_state_and_data.
