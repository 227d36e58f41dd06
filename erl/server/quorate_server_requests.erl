%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The request ids that a server has carried out, with their replies. They are saved in the
%% same write as the state. Pure, except for {@link new_id/0}.
%%
%% Each attempt of a call carries the time of its first attempt, by the caller's clock. An id is
%% forgotten `Keep' ms after that time or after it ran, whichever is later, and `horizon' is the
%% newest time that was forgotten. An unknown id that is not newer than the horizon may have run,
%% so it is refused. Wrong clocks can therefore refuse a call, and never repeat one.
-module(quorate_server_requests).

-export([new_id/0, issued/2]).
-export([new/1, stored/1, find/4, put/4, reply/3, forget_replies/1, expire/3, is_empty/1]).

-export_type([requests/0, stored/0, outcome/0]).

-type time() :: integer(). % Unix time in ms
%% `none': the reply has not been given yet, or was deleted with the state.
-type outcome() :: {ok, Reply :: term()} | none.
-type stored() :: {Horizon :: time(), #{term() => {time(), outcome()}}}.

-record(requests, {ids = #{} :: #{term() => {time(), outcome()}},
                   horizon = 0 :: time(),
                   bytes = 0 :: non_neg_integer(),
                   expired_at = 0 :: time()}).

-opaque requests() :: #requests{}.

%% Each write contains all replies.
-define(BYTES_MAX, 8 * 1024 * 1024).
-define(EXPIRE_EVERY_MS, 100).

%% @doc Returns `qr-TIME-RANDOM'. Doesn't touch the caller's random seed, which tests repeat.
-spec new_id() -> binary().
new_id() ->
    Unique = erlang:md5(term_to_binary({make_ref(), os:getpid(), os:system_time()})),
    <<"qr-", (integer_to_binary(os:system_time(millisecond)))/binary, "-",
      (binary:encode_hex(binary_part(Unique, 0, 10)))/binary>>.

%% @doc Returns the time in an id from {@link new_id/0}, and `Now' for other ids.
-spec issued(term(), time()) -> time().
issued(<<"qr-", Time:13/binary, "-", _:20/binary>>, Now) ->
    try binary_to_integer(Time)
    catch error:badarg -> Now
    end;
issued(_, Now) ->
    Now.

-spec new(stored() | none) -> requests().
new(none) -> #requests{};
new({Horizon, Ids}) -> counted(#requests{horizon = Horizon, ids = Ids}).

-spec stored(requests()) -> stored() | none.
stored(#requests{horizon = 0, ids = Ids}) when map_size(Ids) =:= 0 -> none;
stored(#requests{horizon = Horizon, ids = Ids}) -> {Horizon, Ids}.

%% @doc Decides about a call with an id.
-spec find({term(), Issued :: time()}, time(), quorate_server_options:options(), requests()) ->
          new | {done, outcome()} | {error, expired | busy}.
find({Id, Issued}, Now, #{keep_request_ids := Keep, max_request_ids := Max}, Requests) ->
    case Requests of
        #requests{ids = #{Id := {_, Outcome}}} -> {done, Outcome};
        #requests{horizon = Horizon} when Issued =< Horizon; Issued < Now - Keep ->
            {error, expired};
        #requests{ids = Ids, bytes = Bytes} when map_size(Ids) >= Max; Bytes >= ?BYTES_MAX ->
            {error, busy};
        #requests{} -> new
    end.

-spec put({term(), Issued :: time()}, time(), outcome(), requests()) -> requests().
put({Id, Issued}, Now, Outcome, #requests{ids = Ids, bytes = Bytes} = Requests) ->
    Requests#requests{ids = Ids#{Id => {max(Issued, Now), Outcome}},
                      bytes = Bytes + erlang:external_size({Id, Outcome})}.

%% @doc Notes a reply that was given later.
-spec reply(term(), term(), requests()) -> requests().
reply(Id, Reply, #requests{ids = Ids} = Requests) ->
    case Ids of
        #{Id := {Time, none}} -> put({Id, Time}, Time, {ok, Reply}, Requests);
        #{} -> Requests
    end.

%% @doc Keeps the ids without their replies, which may contain deleted data.
-spec forget_replies(requests()) -> requests().
forget_replies(#requests{ids = Ids} = Requests) ->
    counted(Requests#requests{ids = maps:map(fun(_, {Time, _}) -> {Time, none} end, Ids)}).

-spec expire(time(), quorate_server_options:options(), requests()) -> requests().
expire(Now, _, #requests{expired_at = At} = Requests) when abs(Now - At) < ?EXPIRE_EVERY_MS ->
    Requests;
expire(Now, #{keep_request_ids := Keep}, #requests{ids = Ids, horizon = Horizon} = Requests) ->
    case [{Id, Time} || {Id, {Time, _}} <- maps:to_list(Ids), Time < Now - Keep] of
        [] ->
            Requests#requests{expired_at = Now};
        Old ->
            {OldIds, Times} = lists:unzip(Old),
            counted(#requests{ids = maps:without(OldIds, Ids), expired_at = Now,
                              horizon = lists:max([Horizon | Times])})
    end.

-spec is_empty(requests()) -> boolean().
is_empty(#requests{ids = Ids}) -> map_size(Ids) =:= 0.

%% Internals

counted(#requests{ids = Ids} = Requests) ->
    Requests#requests{bytes = erlang:external_size(Ids)}.
