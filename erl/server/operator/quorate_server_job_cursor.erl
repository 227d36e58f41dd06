%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The cursors of queries for jobs, and the ids of actions, which their cursors carry.
%%
%% ```
%%   of a listing   JobId:32 ServerId
%%   of an action   JobId:15 Origin:1 Digest:16 ServerId
%% '''
%%
%% `Origin' sorts after all hexadecimal digits, so both kinds of cursors compare alike. Fifteen
%% digits are enough to tell the jobs of one server apart.
-module(quorate_server_job_cursor).

-export([start/0, encode/2, with_action/2, decode/1, new_action/0, given_action/1]).

-export_type([position/0, action/0]).

%% The last server and job that a query has covered.
-type position() :: {quorate:id() | <<>>, JobId :: binary()}.
%% Who has chosen the id of an action, and the 16 hexadecimal digits that stand for it.
-type action() :: {given | generated, Digest :: binary()}.

%% Sorts after the id of any job.
-define(ALL_JOBS, <<"ZZZZZZZZZZZZZZZZZZZZZZZZZZZZZZZZ">>).
-define(GIVEN, $y).
-define(GENERATED, $z).

-spec start() -> position().
start() -> {<<>>, ?ALL_JOBS}.

%% @doc Returns the option `after' that continues behind a job, or behind all jobs of a server.
-spec encode(quorate:id() | <<>>, JobId :: binary() | all) -> binary().
encode(Id, all) -> encode(Id, ?ALL_JOBS);
encode(Id, JobId) -> <<JobId/binary, Id/binary>>.

-spec with_action(action(), Cursor :: binary() | undefined) -> binary() | undefined.
with_action(_, undefined) ->
    undefined;
with_action({Origin, <<_:16/binary>> = Digest}, <<Job:15/binary, _:17/binary, Id/binary>>) ->
    Tag = case Origin of given -> ?GIVEN; generated -> ?GENERATED end,
    <<Job/binary, Tag, Digest/binary, Id/binary>>.

%% @doc Raises if this is no cursor.
-spec decode(binary()) -> {position(), action() | none}.
decode(<<Job:15/binary, Tag, Digest:16/binary, Id/binary>>) when Tag =:= ?GIVEN;
                                                                 Tag =:= ?GENERATED ->
    true = is_digest(Digest),
    {{Id, <<Job/binary, ?ALL_JOBS:17/binary>>},
     {case Tag of ?GIVEN -> given; ?GENERATED -> generated end, Digest}};
decode(<<JobId:32/binary, Id/binary>>) ->
    {{Id, JobId}, none}.

-spec new_action() -> action().
new_action() -> {generated, digest(term_to_binary({make_ref(), os:system_time()}))}.

%% @doc A digest stands for itself, so that a generated id can be given to a later call.
-spec given_action(Id :: binary()) -> action().
given_action(Id) ->
    case is_digest(Id) of
        true -> {given, Id};
        false -> {given, digest(Id)}
    end.

%% Internals

digest(Bytes) -> binary:encode_hex(binary_part(erlang:md5(Bytes), 0, 8)).

is_digest(Text) -> re:run(Text, "\\A[0-9A-F]{16}\\z", [{capture, none}]) =:= match.
