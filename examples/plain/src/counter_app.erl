%% The application and its supervisor, which are the same on every node.
-module(counter_app).
-behaviour(application).
-behaviour(supervisor).

-export([start/2, stop/1, init/1]).

-spec start(application:start_type(), []) -> {ok, pid()} | {error, term()}.
start(_Type, []) ->
    {ok, Members} = application:get_env(counter, members),
    supervisor:start_link(?MODULE, Members).

-spec stop(term()) -> ok.
stop(_State) ->
    ok.

%% A holder exits if its service crashes, and is restarted as a standby.
-spec init([node()]) -> {ok, {supervisor:sup_flags(), [supervisor:child_spec()]}}.
init(Members) ->
    Holder = #{id => counter,
               start => {lock_holder, start_link, [Members, <<"counter">>, counter]}},
    {ok, {#{intensity => 5, period => 10}, [Holder]}}.
