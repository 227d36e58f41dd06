%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Holds the options of a registry or a supervisor on this node, in a process under its name.
%% The members hold the keys and the children, which survive this process.
-module(quorate_named_options).
-behaviour(gen_server).

-export([start_link/3, options/2, text/1]).
-export([init/1, handle_call/3, handle_cast/2]).

-type kind() :: registry | supervisor.

-define(CALL_MS, 5000).

-spec start_link(kind(), atom(), map()) -> gen_server:start_ret().
start_link(Kind, Name, Options) ->
    gen_server:start_link({local, Name}, ?MODULE, {Kind, Options}, []).

%% @doc Returns the options under a name. Exits if there is no process with this name on this
%% node, as every call does. Returns an error if the process is of another kind.
-spec options(kind(), atom()) -> {ok, map()} | {error, {badarg, kind()}}.
options(Kind, Name) ->
    case gen_server:call(Name, {options, Kind}, ?CALL_MS) of
        {ok, Options} -> {ok, Options};
        {error, unknown} -> {error, {badarg, Kind}}
    end.

%% @doc Returns the name as text. A `/' in the name is escaped.
-spec text(atom()) -> binary().
text(Name) ->
    Escaped = string:replace(atom_to_binary(Name), <<"%">>, <<"%25">>, all),
    iolist_to_binary(string:replace(iolist_to_binary(Escaped), <<"/">>, <<"%2F">>, all)).

-spec init({kind(), map()}) -> {ok, {kind(), map()}, hibernate}.
init(State) ->
    {ok, State, hibernate}.

-spec handle_call(term(), gen_server:from(), {kind(), map()}) ->
          {reply, term(), {kind(), map()}}.
handle_call({options, Kind}, _, {Kind, Options} = State) ->
    {reply, {ok, Options}, State};
handle_call({options, _}, _, State) ->
    {reply, {error, unknown}, State};
%% release_handler asks for the children if the child specification has the type `supervisor'. Any
%% other caller would believe an empty list.
handle_call(Request, {Caller, _}, {Kind, _} = State) ->
    case Request =:= which_children andalso Caller =:= whereis(release_handler) of
        true -> {reply, [], State};
        false -> ok = warn_of_otp_call(Kind), {reply, {error, unknown}, State}
    end.

-spec handle_cast(term(), {kind(), map()}) -> {noreply, {kind(), map()}}.
handle_cast(_, State) ->
    {noreply, State}.

%% Internals

warn_of_otp_call(Kind) ->
    {_, Name} = process_info(self(), registered_name),
    case Kind =:= supervisor andalso quorate_log:is_first({?MODULE, Name}) of
        true ->
            logger:warning("quorate: ~tp was called like an OTP supervisor, and has returned "
                           "{error, unknown}; use the function of that name in Quorate.Supervisor "
                           "or quorate_supervisor, such as which_children", [Name]);
        false ->
            ok
    end.
