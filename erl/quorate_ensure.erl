%% SPDX-License-Identifier: Apache-2.0
%% @doc Starts a sandbox while an application boots.
%%
%% ```
%%   Scores = #{id => "scores", child => {scores, start_link, []},
%%              options => #{tree => true}},
%%   Lobby = #{supervisor => rooms, child => #{start => {room, start_link, [lobby]}}},
%%   {ok, {#{}, [quorate_ensure:child_spec(Scores), quorate_ensure:child_spec(Lobby)]}}.
%% '''
%%
%% At the first boot of a cluster there is no majority yet, so {@link quorate:ensure_sandbox/3}
%% returns `no_quorum'. This child returns at once, and repeats the call until it succeeds. Then it
%% exits. Meanwhile health notes `boot_starts_failing'. Every node may have the same child.
%%
%% With `id' it also calls {@link quorate:retry_sandbox/1} if a new sandbox has failed five starts.
-module(quorate_ensure).

-export([child_spec/1, child_spec/2, start_link/2]).

-export_type([what/0]).

-type what() :: #{id := quorate:any_id(), child := quorate:spec(), options => map()}
              | #{supervisor := atom(), child := supervisor:child_spec() | map(), options => map()}.

-define(PAUSE_MS, 200).
-define(PAUSE_MAX_MS, 2000).
-define(NAME_MAX, 255).

%% @doc With `id' the child calls {@link quorate:ensure_sandbox/3}. With `supervisor' it calls
%% {@link quorate_supervisor:start_child/3}, so it belongs after that supervisor.
-spec child_spec(what()) -> supervisor:child_spec().
child_spec(#{id := Id, child := Child} = What) ->
    child_spec(Id, {quorate, ensure_sandbox, [Id, Child, maps:get(options, What, #{})]});
child_spec(#{supervisor := Supervisor, child := Child} = What) ->
    Arguments = [Supervisor, Child, maps:get(options, What, #{})],
    child_spec({Supervisor, Child}, {quorate_supervisor, start_child, Arguments}).

%% @private
-spec child_spec(Name :: term(), {module(), atom(), [term()]}) -> supervisor:child_spec().
child_spec(Name, Call) ->
    #{id => {?MODULE, Name}, start => {?MODULE, start_link, [Name, Call]}, restart => transient}.

%% @private
-spec start_link(Name :: term(), {module(), atom(), [term()]}) -> {ok, pid()}.
start_link(Name, Call) ->
    {ok, proc_lib:spawn_link(fun() -> attempt(text(Name), Call, ?PAUSE_MS, []) end)}.

%% Internals

attempt(Name, Call, Pause, Logged) ->
    case outcome(Call) of
        ok ->
            ok;
        {error, Reason} ->
            Kind = quorate_reason:kind(Reason),
            ok = quorate_boot_failures:put(Name, Kind),
            _ = lists:member(Kind, Logged) orelse log(Name, Reason),
            timer:sleep(Pause),
            ok = retry_if_failed(Call, Reason),
            attempt(Name, Call, min(2 * Pause, ?PAUSE_MAX_MS), lists:usort([Kind | Logged]))
    end.

outcome({Module, Function, Arguments}) ->
    try apply(Module, Function, Arguments) of
        {ok, _} -> ok;
        ignore -> ok;
        {error, {already_started, _}} -> ok;
        {error, already_present} -> ok;
        %% The child has finished at once, so another attempt would repeat its work.
        {error, Done} when Done =:= normal; Done =:= not_found;
                           Done =:= {start_failed, ended_in_deployment} -> ok;
        {error, Reason} -> {error, Reason}
    catch
        Class:Reason:Stack -> {error, {exception, Class, Reason, Stack}}
    end.

%% A new sandbox has failed after five starts, and ensure_sandbox doesn't start it again. One that
%% has run before isn't `failed', and keeps its backoff.
-spec retry_if_failed({module(), atom(), [term()]}, Reason :: term()) -> ok.
retry_if_failed({_, ensure_sandbox, [Id | _]}, {start_failed, _}) ->
    _ = case quorate:sandbox(Id) of
            {ok, #{status := {failed, Why}}} ->
                needs_a_decision(Why) orelse quorate:retry_sandbox(Id);
            _ ->
                ok
        end,
    ok;
retry_if_failed(_, _) ->
    ok.

%% A retry of these could kill a node, override a policy or a budget, start an outdated state, or
%% give up a state that a backup still has.
-spec needs_a_decision(Reason :: term()) -> boolean().
needs_a_decision({quorate_halt, _}) ->
    true;
needs_a_decision(Reason) ->
    lists:member(Reason, [quarantined, state_lost, state_in_doubt, entry_lost, importing,
                          ended_in_deployment]).

%% An atom, such as `no_quorum', is a state of the cluster that is usual at a boot.
log(Name, Reason) ->
    logger:log(case is_atom(Reason) of true -> notice; false -> warning end,
               "quorate: the start of ~ts at boot has failed, and is repeated: ~ts",
               [Name, quorate_log:text(Reason)]).

%% The arguments of a child may be the user's data.
text({Supervisor, _}) -> text(<<"a child of ", (quorate_log:text(Supervisor))/binary>>);
text(Id) when is_atom(Id) -> text(atom_to_binary(Id));
text(Id) ->
    Text = case io_lib:char_list(Id) of
               true -> unicode:characters_to_binary(Id);
               false -> quorate_log:text(Id)
           end,
    quorate_untrusted:text(Text, ?NAME_MAX).
