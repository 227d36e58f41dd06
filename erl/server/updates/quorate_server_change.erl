%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Runs the function of {@link quorate_server:update_all/3} on one state: first in the caller
%% on the saved state, and for a change again in the server on the current state.
%%
%% A change is accepted only if its result can be saved and loaded, and then needs no further
%% change. That is why a request can be repeated after any failure, without a request id.
-module(quorate_server_change).

-export([decide/5, within/2]).

-export_type([change/0]).

-type change() :: quorate_server:update_function() | upgrade.

%% @doc Returns what to do with a state. Exceptions of the user's code pass through.
-spec decide(change(), quorate_server_options:address(), quorate_server_options:options(),
             StoredVsn :: non_neg_integer(), State :: term()) ->
          same | upgrade | {ok, quorate_server_callback:result()}
        | {error, quorate_server:update_failure()}.
decide(upgrade, Address, Options, Stored, State) ->
    case reloaded(Address, Options, Stored, State) of
        {ok, _} -> upgrade;
        {error, Reason} -> {error, Reason}
    end;
decide(Function, Address, Options, Stored, State) ->
    case call(Function, Address, State) of
        {ok, {_, {state, New}, _}} = Change ->
            case reloaded(Address, Options, Stored, New) of
                {ok, Loaded} -> if_final(call(Function, Address, Loaded), Change);
                {error, Reason} -> {error, Reason}
            end;
        SameOrDeletion ->
            SameOrDeletion
    end.

%% @doc Runs the user's code in a linked process, and kills it after `Ms'. The calling process must
%% trap exits.
-spec within(pos_integer(), fun(() -> Result)) -> Result | {error, quorate_server:update_failure()}.
within(Ms, Fun) ->
    Scope = quorate_server_table:scope(),
    Run = fun() ->
        ok = quorate_server_table:adopt_scope(Scope),
        quorate_server_view:guarded(Fun)
    end,
    case quorate_bounded:run(Run, Ms, [link]) of
        {ok, Result} -> Result;
        {exit, Reason} -> {error, {exception, exit, Reason, []}};
        timeout -> {error, function_timeout}
    end.

%% Internals

call(Function, #{module := Module, key := Key}, State) ->
    Returned = case Function of
                   {Called, Name, Args} -> apply(Called, Name, [Key, State | Args]);
                   _ -> Function(Key, State)
               end,
    case Returned of
        same -> same;
        {ok, State} -> same;
        {ok, State, []} -> same;
        _ ->
            Checked = quorate_server_callback:result(Module, update_all, Returned),
            {ok, quorate_server_outbox:prepare(Module, Checked)}
    end.

if_final(same, Change) -> Change;
if_final({ok, _}, _) -> {error, not_idempotent}.

%% Returns the state as the next start of the server would have it.
reloaded(#{module := Module} = Address, #{vsn := Vsn} = Options, Stored, State) ->
    Saved = quorate_server_value:save(Module, State),
    SaveAs = maps:get(save_as, Options, none),
    {Under, Result} = case quorate_server_dump:applies(SaveAs, Stored) of
                          true -> {SaveAs, quorate_server_dump:dump(Module, SaveAs, State, Saved)};
                          false -> {Vsn, {ok, Saved}}
                      end,
    case Result of
        {ok, Term} ->
            quorate_server_view:load(Address, Vsn, {ok, quorate_server_value:wrap(Under, Term)});
        {error, Reason} ->
            {error, {not_saved, Reason}}
    end.
