%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Warns when `ensure_sandbox' is given other rules than an existing tree has, once for each
%% module and set of rules. Applications call it for each request, so the stored rules are read
%% only once for each tree, as far as a small cache remembers.
-module(quorate_ensured_rules).

-export([check/2]).

-define(SLOTS, 32768).

-spec check(quorate:id(), SandboxOptions :: map()) -> ok.
check(Id, #{tree := Tree}) ->
    Mark = 1 + erlang:phash2({Id, Tree}),
    case atomics:exchange(cache(), 1 + erlang:phash2(Id, ?SLOTS), Mark) of
        Mark -> ok;
        _ -> _ = spawn(fun() -> compare(Id, quorate_tree_spec:user_options(Tree)) end), ok
    end;
check(_, _) ->
    ok.

%% Internals

cache() ->
    case persistent_term:get(?MODULE, none) of
        none -> ok = persistent_term:put(?MODULE, atomics:new(?SLOTS, [])), cache();
        Cache -> Cache
    end.

compare(Id, {ok, Given}) ->
    case quorate_client:read(quorate, specification, [Id]) of
        {ok, #{spec := Spec}} -> warn(Id, Given, quorate_tree_spec:unwrap(Spec));
        {error, _} -> atomics:put(cache(), 1 + erlang:phash2(Id, ?SLOTS), 0)
    end;
compare(_, {error, _}) ->
    ok.

warn(Id, Given, {ok, #{start := {Module, _, _}}, Stored}) ->
    Differences = maps:to_list(with_defaults(Given)) -- maps:to_list(with_defaults(Stored)),
    case Differences =/= [] andalso quorate_log:is_first({?MODULE, Module, Differences}) of
        true ->
            logger:warning("quorate: ensure_sandbox doesn't change the existing tree ~ts, whose "
                           "stored rules or options differ from ~0tP. Put rules into the setting "
                           "tree_rules, or call change_sandbox with the option tree for each tree",
                           [quorate_log:text(Id), quorate_redact:term(Differences), 30]);
        false ->
            ok
    end;
warn(_, _, error) ->
    ok.

with_defaults(Options) ->
    maps:merge(#{children => #{}, on_restart => restore, carry => all, durable => false,
                 wake_for_timers => quorate_tree_spec:wakes_for_timers(Options),
                 save_calls => quorate_tree_spec:is_durable(Options)}, Options).
