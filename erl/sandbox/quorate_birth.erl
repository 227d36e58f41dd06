%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells a tree from an earlier one with the same id. Its specification gets a random mark when
%% it is created, which unlike an epoch stays the same through moves, merges and takeovers.
%%
%% A tree has no mark if an earlier release or a caller without this library has created it, and a
%% new specification removes the mark. So only a mark that appears or changes proves a new tree.
-module(quorate_birth).

-export([mark/1, read/1, note/2, ask/3, is_later/2, latest/2]).
%% Other nodes call this.
-export([of_child/2]).

-export_type([birth/0]).

-type birth() :: pos_integer() | unmarked | unknown.

-define(RANGE, (1 bsl 32)).

%% @doc The creator of quorate_first_start is such a mark already.
-spec mark(Spec :: map()) -> map().
mark(#{quorate_creator := _} = Spec) -> Spec;
mark(Spec) -> Spec#{quorate_birth => erlang:phash2({make_ref(), os:system_time()}, ?RANGE)}.

%% @doc Asks the members. A node may lack the right to see specifications.
-spec read(quorate:id()) -> {ok, birth()} | {error, term()}.
read(Id) ->
    case quorate_client:read(quorate, specification, [Id]) of
        {ok, #{spec := Spec}} -> {ok, of_spec(Spec)};
        {error, Reason} when Reason =:= forbidden; Reason =:= unsupported -> {ok, unknown};
        {error, Reason} -> {error, Reason}
    end.

%% @doc For a sandbox that is about to start a tree.
-spec note(quorate:id(), quorate_spec:child()) -> ok.
note(Id, Child) -> quorate_node_table:put_birth(Id, of_spec(Child)).

%% @doc Asks the node of a wrapper, which needs no majority.
-spec ask(quorate:id(), Wrapper :: pid(), Ms :: pos_integer()) -> birth().
ask(Id, Wrapper, _) when node(Wrapper) =:= node() ->
    of_child(Id, Wrapper);
ask(Id, Wrapper, Ms) ->
    try quorate_remote:erpc(node(Wrapper), ?MODULE, of_child, [Id, Wrapper], Ms)
    catch _:_ -> unknown
    end.

-spec of_child(quorate:id(), pid()) -> birth().
of_child(Id, Wrapper) ->
    Birth = quorate_node_table:birth(Id),
    case is_process_alive(Wrapper) of
        true -> Birth;
        false -> unknown
    end.

-spec is_later(birth(), Earlier :: birth()) -> boolean().
is_later(Birth, Earlier) -> is_integer(Birth) andalso Earlier =/= unknown andalso Birth =/= Earlier.

-spec latest(birth(), Earlier :: birth()) -> birth().
latest(Birth, Earlier) when is_integer(Birth); Earlier =:= unknown -> Birth;
latest(_, Earlier) -> Earlier.

%% Internals

of_spec(Stored) ->
    case quorate_spec:parse(Stored) of
        {ok, #{quorate_creator := Mark}} -> 1 + erlang:phash2(Mark, ?RANGE);
        {ok, #{quorate_birth := Mark}} -> 1 + erlang:phash2(Mark, ?RANGE);
        _ -> unmarked
    end.
