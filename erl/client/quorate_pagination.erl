%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads lists that are longer than one answer, page by page, within one deadline. Each page
%% is linearizable, but the pages together are not a snapshot.
-module(quorate_pagination).

-export([sandboxes/2, names/2]).

-define(PAGE, 5000).
-define(TIMEOUT_MS, 5000).

%% @doc Returns all sandboxes whose ids have this prefix.
-spec sandboxes(binary(), map()) -> [quorate:sandbox()] | {error, quorate:reason()}.
sandboxes(Prefix, Filter) ->
    Size = byte_size(Prefix),
    all(fun quorate_client:sandboxes/1, id, Prefix, Filter,
        fun(Id) -> binary:longest_common_prefix([Id, Prefix]) =:= Size end).

%% @doc Returns all names `{Kind, Scope, Key}' of a scope. Their keys are non-empty binaries.
-spec names({atom(), atom()}, map()) -> [quorate:entry()] | {error, quorate:reason()}.
names({Kind, Scope}, Filter) ->
    all(fun quorate_client:names/1, name, {Kind, Scope, <<>>}, Filter,
        fun({K, S, Key}) -> K =:= Kind andalso S =:= Scope andalso is_binary(Key);
           (_) -> false
        end).

%% Internals

%% The matching rows are consecutive and begin after `After'.
all(Read, Key, After, Filter, IsOne) ->
    Until = quorate_deadline:in(?TIMEOUT_MS),
    Options = Filter#{consistency => linearizable, limit => ?PAGE},
    next({Read, Key, Options, IsOne}, After, Until, []).

next({Read, Key, Options, IsOne} = What, After, Until, Done) ->
    case quorate_deadline:left(Until) of
        0 ->
            {error, timeout};
        Left ->
            case Read(Options#{'after' => After, timeout => Left}) of
                {error, Reason} -> {error, Reason};
                Page -> page(lists:splitwith(fun(#{Key := K}) -> IsOne(K) end, Page),
                             What, Until, Done)
            end
    end.

page({Found, []}, {_, Key, _, _} = What, Until, Done) when length(Found) =:= ?PAGE ->
    #{Key := Last} = lists:last(Found),
    next(What, Last, Until, [Found | Done]);
page({Found, _}, _, _, Done) ->
    lists:append(lists:reverse([Found | Done])).
