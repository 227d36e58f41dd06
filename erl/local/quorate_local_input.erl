%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks the arguments of calls in local mode, so that code that works there isn't refused
%% by a member later. Each function throws `{error, {badarg, What}}'. quorate_local_warnings has
%% the rules that only cause a warning.
-module(quorate_local_input).

-export([id/1, epoch/1, name/1, options/2, sandbox_options/2, bytes/3]).

-define(CHANGEABLE, [resources, rf, priority, conflict, allow_move, checkpoint, restarts,
                     sleep_after, placement, history, timers, periodic_timers, patches, store,
                     budget, app, outbox, job_options, job_states, job_status, long_request_ids]).

-spec id(term()) -> quorate:id().
id(Id) when is_binary(Id), byte_size(Id) >= 1, byte_size(Id) =< 255 -> Id;
id(Id) when is_atom(Id) -> id(atom_to_binary(Id));
id(Id) when is_integer(Id) -> id(integer_to_binary(Id));
id(Id) when is_list(Id) ->
    try unicode:characters_to_binary(Id) of
        Text -> id(Text)
    catch
        error:badarg -> bad(id)
    end;
id(_) -> bad(id).

-spec epoch(term()) -> quorate:epoch().
epoch(Epoch) when is_integer(Epoch), Epoch >= 0 -> Epoch;
epoch(_) -> bad(epoch).

%% @doc Returns the key of a name, by which names are sorted.
-spec name(term()) -> binary().
name(Name) ->
    case quorate_term_key:encode({Name}, 257) of
        {ok, Key} -> Key;
        {error, _} -> bad(name)
    end.

%% @doc Checks the options of a call that takes these keys and `timeout'.
-spec options(term(), [atom()]) -> map().
options(#{} = Options, Keys) ->
    maps:foreach(fun(Key, Value) ->
                         lists:member(Key, [timeout | Keys]) orelse bad({unknown_option, Key}),
                         is_valid(Key, Value) orelse bad(Key)
                 end, Options),
    ok = quorate_local_warnings:of_options(Options),
    Options;
options(_, _) ->
    bad(options).

-spec sandbox_options(create | change, term()) -> map().
sandbox_options(_, #{isolation := _}) ->
    bad({isolation, {mode, <<"local mode can't isolate; start this node with a name">>}});
sandbox_options(create, Options) ->
    maps:remove(timeout, options(Options, [mode, durability, profile | ?CHANGEABLE]));
sandbox_options(change, #{timeout := Ms} = Options) ->
    ok = quorate_local_warnings:warn({timeout, Ms}, {unknown_option, timeout}),
    sandbox_options(change, maps:remove(timeout, Options));
sandbox_options(change, Options) ->
    options(Options, [spec, if_spec | ?CHANGEABLE]).

%% @doc Encodes a term of at most `Max' bytes.
-spec bytes(term(), pos_integer(), term()) -> binary().
bytes(Term, Max, What) ->
    case term_to_binary(Term) of
        Bytes when byte_size(Bytes) =< Max -> Bytes;
        _ -> bad(What)
    end.

%% Internals

is_valid(rf, Rf) -> is_integer(Rf) andalso Rf >= 1 andalso Rf =< 7;
is_valid(ttl, Ms) -> is_integer(Ms) andalso Ms >= 1000 andalso Ms =< 60000;
is_valid(wait, Ms) -> is_integer(Ms) andalso Ms >= 0 andalso Ms =< 3600000;
is_valid(ticket, Pid) -> is_pid(Pid);
is_valid(ephemeral, Value) -> is_boolean(Value);
is_valid(holder, Holder) -> byte_size(quorate_untrusted:encode(Holder)) - 1 =< 512;
is_valid(priority, Priority) -> is_integer(Priority) andalso Priority >= 0 andalso Priority =< 9;
is_valid(mode, Mode) -> Mode =:= strong orelse Mode =:= available;
is_valid(store, Store) -> Store =:= members orelse Store =:= postgres;
is_valid(durability, Durability) -> Durability =:= majority_disk;
is_valid(profile, Profile) -> lists:member(Profile, [spread, balanced, pack, random]);
is_valid(consistency, How) -> How =:= local orelse How =:= linearizable;
is_valid(in_memory, Value) -> Value =:= true;
is_valid(prefix, Prefix) -> is_binary(Prefix) orelse is_list(Prefix) orelse is_atom(Prefix);
is_valid(Key, Value) when Key =:= resources; Key =:= placement -> is_map(Value);
is_valid(Key, Value) when Key =:= conflict; Key =:= allow_move; Key =:= worker -> is_atom(Value);
is_valid(Key, Value) when Key =:= limit; Key =:= seq; Key =:= required ->
    is_integer(Value) andalso Value > 0;
is_valid(patches, Value) -> Value =:= true orelse Value =:= auto;
is_valid(Key, Value) when Key =:= timers; Key =:= periodic_timers; Key =:= outbox;
                          Key =:= job_options; Key =:= job_states; Key =:= long_request_ids;
                          Key =:= failed_jobs; Key =:= with_alarm ->
    Value =:= true;
is_valid(job_status, {Mark, Epoch}) ->
    lists:member(Mark, [none, failing, failed]) andalso is_integer(Epoch);
is_valid(job_status, _) -> false;
is_valid(budget, Budget) ->
    case quorate_spec:check_budget(Budget) of
        ok -> true;
        {error, What} -> bad(What)
    end;
is_valid(app, App) -> is_atom(App) andalso App =/= nil andalso App =/= undefined;
is_valid(history, History) -> quorate_history:is_option(History);
is_valid(_, _) -> true.

-spec bad(term()) -> no_return().
bad(What) -> throw({error, {badarg, What}}).
