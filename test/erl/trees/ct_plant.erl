%% SPDX-License-Identifier: Apache-2.0
%% Supervisors and servers that know nothing of Quorate. A server's `init' and its messages may be
%% functions, so that each case shows what its processes do.
-module(ct_plant).

-export([tree/1, tree/2, server/2, named/2, dynamic/2, start_link/1, start_link/2]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, handle_continue/2]).

tree(Children) -> tree(Children, #{}).

tree(Children, Flags) ->
    {supervisor, start_link,
     [?MODULE, {children, maps:merge(#{intensity => 9999}, Flags), Children}]}.

server(Id, Init) -> #{id => Id, start => {?MODULE, start_link, [Init]}}.

named(Name, Init) -> #{id => Name, start => {?MODULE, start_link, [Name, Init]}}.

dynamic(Name, Restart) ->
    Template = #{id => child, start => {?MODULE, start_link, []}, restart => Restart},
    {_, _, Args} = tree([Template], #{strategy => simple_one_for_one}),
    #{id => Name, start => {supervisor, start_link, [{local, Name} | Args]}, type => supervisor}.

start_link(Init) -> gen_server:start_link(?MODULE, Init, []).

start_link(Name, Init) when is_atom(Name) -> start_link({local, Name}, Init);
start_link(Name, Init) -> gen_server:start_link(Name, ?MODULE, Init, []).

init({children, Flags, Children}) -> {ok, {Flags, Children}};
init({continue, Fun}) -> {ok, 0, {continue, Fun}};
init(Fun) when is_function(Fun) -> {ok, Fun()};
init(State) -> {ok, State}.

handle_continue(Fun, _) -> {noreply, Fun()}.

handle_call(get, _, State) -> {reply, State, State};
handle_call(add, _, Count) -> {reply, Count + 1, Count + 1};
handle_call({ask, Fun}, _, State) -> {reply, Fun(State), State};
handle_call(caller, {Caller, _}, State) -> {reply, Caller, State};
handle_call({defer, Fun}, From, State) -> _ = Fun(From), {noreply, State};
handle_call({stop, Reason}, _, State) -> {stop, Reason, ok, State};
handle_call({idle, Ms}, _, State) -> {reply, ok, State, Ms};
handle_call({later, Ms}, From, Count) ->
    _ = erlang:send_after(Ms, self(), fun(N) -> ok = gen_server:reply(From, N + 1), N + 1 end),
    {noreply, Count};
handle_call(Fun, _, State) -> {reply, ok, Fun(State)}.

handle_cast(Fun, State) -> {noreply, Fun(State)}.

handle_info(Fun, State) when is_function(Fun) -> {noreply, Fun(State)};
handle_info(Message, _) -> {noreply, {got, Message}}.
