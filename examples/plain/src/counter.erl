%% The service. It hands out increasing numbers, and runs only on the node that holds the lock.
-module(counter).
-behaviour(gen_server).

-export([next/1, start_link/2]).
-export([init/1, handle_call/3, handle_cast/2]).

-type state() :: {lock_client:lock(), Last :: non_neg_integer()}.

%% Asks the nodes in turn for up to 30 s, which outlasts a failover. A number whose reply is
%% lost is skipped, but no number is returned twice.
-spec next([node(), ...]) -> {ok, pos_integer(), node()} | {error, timeout}.
next(Nodes) ->
    next(Nodes, erlang:monotonic_time(millisecond) + 30000).

next([Node | Others], Deadline) ->
    try gen_server:call({?MODULE, Node}, next) of
        Number -> {ok, Number, Node}
    catch
        exit:_ ->
            timer:sleep(50),
            case erlang:monotonic_time(millisecond) < Deadline of
                true -> next(Others ++ [Node], Deadline);
                false -> {error, timeout}
            end
    end.

%% Called by lock_holder, with the state that the previous holder has saved.
-spec start_link(lock_client:lock(), lock_client:saved()) -> gen_server:start_ret().
start_link(Lock, Saved) ->
    gen_server:start_link({local, ?MODULE}, ?MODULE, {Lock, Saved}, []).

-spec init({lock_client:lock(), lock_client:saved()}) -> {ok, state()}.
init({Lock, none}) -> {ok, {Lock, 0}};
init({Lock, {ok, Last}}) -> {ok, {Lock, Last}}.

%% It saves before it replies, so that the next holder knows every number that a caller has seen.
-spec handle_call(next, gen_server:from(), state()) ->
          {reply, pos_integer(), state()} | {stop, term(), state()}.
handle_call(next, _From, {Lock, Last} = State) ->
    Number = Last + 1,
    case lock_client:save(Lock, Number) of
        {ok, NewLock} -> {reply, Number, {NewLock, Number}};
        {error, Reason} -> {stop, {shutdown, {lock_lost, Reason}}, State}
    end.

-spec handle_cast(term(), state()) -> {noreply, state()}.
handle_cast(_Request, State) ->
    {noreply, State}.
