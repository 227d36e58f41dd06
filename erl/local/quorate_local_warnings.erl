%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Warns of options that local mode accepts and a member refuses, so that a test shows what
%% would fail in production. Refusing them too would break programs that run in local mode.
%%
%% The rules are those of c_src/api/options.c and c_src/placement/demands.c that quorate_local_input
%% lacks. local_options_SUITE compares them with a real member.
-module(quorate_local_warnings).

-export([of_options/1, of_range/1, warn/2]).

-define(IS_IN(Number, Min, Max), (is_integer(Number) andalso Number >= Min andalso Number =< Max)).
-define(OPTIONS_MAX, 16384).
-define(RESOURCE_MAX, 16#7fffffff).
-define(CUSTOM_KINDS_MAX, 4).
-define(CUSTOM_MAX, 1000000000).
-define(LABELS_MAX, 16).
-define(TEXT_MAX, 255).
-define(COUNT_MAX, 1000000).
%% In the dictionary of quorate_local: the last warning, and until when it is not repeated.
-define(WARNED, '$quorate_refused_option').
-define(REPEAT_MS, 1000).

%% @doc Takes options that quorate_local_input has accepted.
-spec of_options(map()) -> ok.
of_options(Options) ->
    %% A specification, and the keys of the configuration, have limits of their own.
    Size = byte_size(quorate_untrusted:encode(maps:without([spec, delete, hidden], Options))) - 1,
    case [{Pair, Error} || {Key, Value} = Pair <- maps:to_list(Options),
                           Error <- errors(Key, Value)] of
        _ when Size > ?OPTIONS_MAX -> warn({bytes, Size}, options);
        [{Option, What} | _] -> warn(Option, What);
        [] -> ok
    end.

%% @doc For a listing of sandboxes. In a listing of names, `after' is any term.
-spec of_range(map()) -> ok.
of_range(#{'after' := Id}) when Id =:= <<>>; Id =:= [] -> warn({'after', Id}, 'after');
of_range(#{}) -> ok.

%% @doc A warning is not repeated at once, since each server of a module has the same options.
-spec warn(Option :: {atom(), term()}, What :: term()) -> ok.
warn(Option, What) ->
    Now = quorate_deadline:now_ms(),
    case get(?WARNED) of
        {Option, Until} when Now < Until ->
            ok;
        _ ->
            _ = put(?WARNED, {Option, Now + ?REPEAT_MS}),
            logger:warning("quorate: only local mode accepts these options (~0tP). A member "
                           "answers ~0tP, so correct them before you deploy",
                           [quorate_redact:term(Option), 20,
                            {error, {badarg, quorate_redact:term(What)}}, 20])
    end.

%% Internals

%% Returns what a member names in `{badarg, What}'. It stops at the first error.
errors(resources, Resources) ->
    lists:flatmap(fun resource/1, maps:to_list(Resources));
errors(placement, Demands) ->
    case demands(maps:to_list(Demands), []) of
        [] -> [{placement, Key} || Key <- contradictions(Demands)];
        Errors -> Errors
    end;
errors(Key, Value) ->
    unless(is_valid(Key, Value), Key).

unless(true, _) -> [];
unless(false, What) -> [What].

is_valid(checkpoint, How) -> How =:= manual orelse is_map(How);
is_valid(restarts, Limit) -> is_map(Limit);
is_valid(sleep_after, Ms) -> Ms =:= infinity orelse ?IS_IN(Ms, 100, 16#ffffffff);
is_valid(timeout, Ms) -> ?IS_IN(Ms, 1, 3600000);
is_valid(wait, Ms) -> ?IS_IN(Ms, 0, 3600000);
is_valid(limit, Count) -> Count =< 10000;
is_valid(required, Count) -> Count =< 1024;
is_valid(seq, Seq) -> Seq < 1 bsl 63;
is_valid(if_spec, Digest) -> ?IS_IN(Digest, 0, 1 bsl 64 - 1);
is_valid(job_status, {_, Epoch}) -> ?IS_IN(Epoch, 0, 1 bsl 64 - 1);
is_valid(hold_timers, Cutoff) -> is_boolean(Cutoff) orelse ?IS_IN(Cutoff, 1, 1 bsl 64 - 1);
is_valid(app, App) -> is_text(App, 1, 63);
is_valid(worker, Node) -> is_text(Node, 1, ?TEXT_MAX);
is_valid(_, _) -> true.

resource({Key, Amount}) when Key =:= cpu; Key =:= memory ->
    unless(?IS_IN(Amount, 0, ?RESOURCE_MAX), Key);
resource({custom, Needs}) when map_size(Needs) =< ?CUSTOM_KINDS_MAX ->
    IsNeed = fun({Name, Amount}) ->
        is_atom(Name) andalso Name =/= '' andalso ?IS_IN(Amount, 0, ?CUSTOM_MAX)
    end,
    unless(lists:all(IsNeed, maps:to_list(Needs)), custom);
resource({custom, _}) -> [custom];
resource({Key, _}) -> [{unknown_option, Key}].

%% Internals: placement

demands([], _) ->
    [];
demands([{Kind, #{} = Given} | Rest], Earlier)
  when Kind =:= required; Kind =:= forbidden; Kind =:= preferred ->
    Labels = [{Kind, text(Key), text(Value)} || {Key, Value} <- maps:to_list(Given)] ++ Earlier,
    case length(Labels) =< ?LABELS_MAX
        andalso lists:all(fun(Label) -> is_label(Label, Labels) end, Labels) of
        true -> demands(Rest, Labels);
        false -> [{placement, Kind}]
    end;
demands([{Key, Value} | Rest], Labels) ->
    case is_demand(Key, Value) of
        true -> demands(Rest, Labels);
        false -> [{placement, Key}];
        unknown -> [{unknown_option, Key}]
    end.

is_label({_, Key, Value} = Label, All) ->
    is_text(Key, 1, ?TEXT_MAX) andalso is_text(Value, 0, ?TEXT_MAX)
        andalso not lists:any(fun(Other) -> excludes(Label, Other) end, All).

excludes({required, Key, Value}, {required, Key, Other}) -> Value =/= Other;
excludes({required, Key, Value}, {forbidden, Key, Value}) -> true;
excludes(_, _) -> false.

is_demand(close_to, Node) ->
    is_text(Node, 1, ?TEXT_MAX) andalso re:run(text(Node), ".@.", [dotall]) =/= nomatch;
is_demand(Key, Name) when Key =:= group; Key =:= domain; Key =:= near; Key =:= apart ->
    is_text(Name, 1, ?TEXT_MAX);
is_demand(Key, Count) when Key =:= max_per_worker; Key =:= max_unavailable; Key =:= max_skew ->
    ?IS_IN(Count, 1, ?COUNT_MAX);
is_demand(Key, _) when Key =:= required; Key =:= forbidden; Key =:= preferred -> false;
is_demand(_, _) -> unknown.

contradictions(Demands) ->
    Needs = [{max_per_worker, group}, {domain, group}, {max_skew, domain},
             {max_unavailable, domain}],
    [Key || {Key, Needed} <- Needs, is_map_key(Key, Demands), not is_map_key(Needed, Demands)]
        ++ case maps:map(fun(_, Value) -> text(Value) end, Demands) of
               #{near := Same, apart := Same} -> [apart];
               #{near := Same, group := Same, max_per_worker := 1} -> [near];
               #{} -> []
           end.

is_text(Term, Min, Max) ->
    Text = text(Term),
    is_binary(Text) andalso byte_size(Text) >= Min andalso byte_size(Text) =< Max.

text(Atom) when is_atom(Atom) -> atom_to_binary(Atom);
text(Other) -> Other.
