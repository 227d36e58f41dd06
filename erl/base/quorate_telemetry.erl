%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Publishes events with the library `telemetry', if the system includes it.
%% docs/reference/telemetry.md lists them.
%%
%% Without the library an event costs one lookup. Handlers run in the process of the event: in the
%% caller for calls, and in the sandbox for its starts. The exit of a sandbox is published by a
%% separate process, since the agent must not wait for handlers.
-module(quorate_telemetry).

-export([find/0, now/0, execute/3, result/1]).
-export([called/3, started/4, crashed/4, taken_over/3, ended/4, violation/4]).

-export_type([since/0, library/0]).

%% Each call to a member runs this.
-compile({inline, [known/0]}).

%% Start time of a measurement; `off': no handlers.
-type since() :: integer() | off.
%% Including the applications it needs.
-type library() :: {module(), atom()} | off.

%% @doc Looks for the library: when this node becomes a worker, otherwise at its first event.
-spec find() -> library().
find() ->
    Found = case code:ensure_loaded(telemetry) of
                {module, Module} -> library(Module, erlang:function_exported(Module, execute, 3));
                {error, _} -> off
            end,
    ok = persistent_term:put(?MODULE, Found),
    Found.

-spec now() -> since().
now() ->
    case known() of
        off -> off;
        _ -> erlang:monotonic_time()
    end.

%% @doc Publishes the end of a call, and for a written state `[quorate, state, written]' too.
-spec called({module(), atom(), [term()]}, since(), term()) -> ok.
called(_, off, _) ->
    ok;
called({Module, Function, Args}, Since, Answer) ->
    Duration = erlang:monotonic_time() - Since,
    ok = execute([quorate, call, stop], #{duration => Duration},
                 #{module => Module, function => Function, result => result(Answer)}),
    written(Function, Args, Duration, Answer).

%% @doc Publishes a start or restart of a sandbox's child, with the version of its state.
-spec started({quorate:id(), quorate:epoch()}, pid(), quorate:version() | undefined, since()) ->
          ok.
started(_, _, _, off) ->
    ok;
started({Id, Epoch}, Pid, Version, Since) ->
    execute([quorate, sandbox, started], #{duration => erlang:monotonic_time() - Since},
            #{id => Id, epoch => Epoch, pid => Pid, version => Version}).

%% @doc Publishes the unexpected end of a child. `Next' is what happens next.
-spec crashed(quorate:id(), quorate:epoch(), term(), restart | give_up) -> ok.
crashed(Id, Epoch, Reason, Next) ->
    case known() of
        off -> ok;
        _ -> execute([quorate, sandbox, crashed], #{count => 1},
                     #{id => Id, epoch => Epoch, reason => Reason, next => Next})
    end.

%% @doc Publishes that a sandbox continues under a new epoch after a time without a lease.
-spec taken_over(quorate:id(), quorate:epoch(), quorate:epoch()) -> ok.
taken_over(Id, Epoch, Before) ->
    case known() of
        off -> ok;
        _ -> execute([quorate, sandbox, taken_over], #{count => 1},
                     #{id => Id, epoch => Epoch, epoch_before => Before})
    end.

%% @doc Publishes the end of all processes of a sandbox.
-spec ended(quorate:id(), quorate:epoch(), atom(), term()) -> ok.
ended(Id, Epoch, Kind, Reason) ->
    case known() of
        off ->
            ok;
        _ ->
            Metadata = #{id => Id, epoch => Epoch, kind => Kind, reason => Reason},
            _ = spawn(fun() -> execute([quorate, sandbox, stopped], #{count => 1}, Metadata) end),
            ok
    end.

%% @doc Publishes a report of {@link quorate_violations}. An empty id: dropped reports.
-spec violation(binary(), atom(), binary() | undefined, pos_integer()) -> ok.
violation(Id, Kind, Object, Count) ->
    execute([quorate, sandbox, violation], #{count => Count},
            #{id => case Id of <<>> -> undefined; _ -> Id end, kind => Kind, object => Object}).

-spec execute([atom(), ...], map(), map()) -> ok.
execute(Event, Measurements, Metadata) ->
    execute(known(), Event, Measurements, Metadata).

%% @doc Returns one of few values for an answer, so that they can be used as labels.
-spec result(term()) -> atom().
result({error, Reason}) when is_atom(Reason) -> Reason;
result({error, Reason}) when is_atom(element(1, Reason)) -> element(1, Reason);
result({error, _}) -> error;
result(_) -> ok.

%% Internals

known() ->
    case persistent_term:get(?MODULE, undefined) of
        undefined -> find();
        Library -> Library
    end.

%% The application `telemetry' may start after this one, and would log a warning for each
%% event until then.
library(_, false) ->
    off;
library(Module, true) ->
    case code:lib_dir(Module) of
        {error, bad_name} -> {Module, none};
        _ -> {Module, telemetry_sup}
    end.

execute({Module, Needed}, Event, Measurements, Metadata) ->
    case Needed =:= none orelse is_pid(whereis(Needed)) of
        true -> Module:execute(Event, Measurements, Metadata);
        false -> ok
    end;
execute(off, _, _, _) ->
    ok.

written(replicate_state, [Id, Epoch | _], Duration, {ok, #{version := Version}}) ->
    execute([quorate, state, written], #{duration => Duration},
            #{id => Id, epoch => Epoch, version => Version});
written(write_chain, [Id, Epoch, _, _, #{seq := Seq}], Duration, {ok, _, _, _}) ->
    execute([quorate, state, written], #{duration => Duration},
            #{id => Id, epoch => Epoch, version => {Epoch, Seq}});
written(_, _, _, _) ->
    ok.
