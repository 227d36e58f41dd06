%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The runtime in the virtual machine of an isolated sandbox: the process at the inner end of
%% the channel. It gives the child the worker's calls, and the worker the child's requests.
%%
%% Nothing in this folder enforces anything. The user's code can replace all of it.
-module(quorate_inside).
-behaviour(gen_server).

-export([boot/0, request/2, write/3, tell/1, send/1, about/0, receive_timers/1, started/1,
         checkpointed/3, forbid/2, only_outside/2, text/1]).
-export([init/1, handle_call/3, handle_cast/2, handle_info/2, terminate/2]).

%% The keeper's DESCRIPTOR_CHANNEL and DESCRIPTOR_CONNECTIONS.
-define(CHANNEL, 3).
-define(CONNECTIONS, 4).
-define(TEXT_CHARACTERS, 800).
-define(COLLECT_SIZE, 1048576).
%% The machine is idle once nothing has run at this many looks in a row.
-define(IDLE_LOOKS, 5).
-define(LOOKS_MAX, 200).
-define(LOOK_MS, 10).

-record(state, {channel :: gen_tcp:socket(),
                parent :: pid() | undefined,
                child :: pid() | undefined,
                next = 1 :: pos_integer(),
                waiting = #{} :: #{pos_integer() => gen_server:from()},
                receiver = none :: pid() | none,
                delivered = 0 :: non_neg_integer(),
                %% Those whose effect may not be saved yet, the newest first.
                timers = [] :: [{pos_integer(), {quorate_timer, term(), term()}}]}).

%% @doc Called by `erl -s'.
-spec boot() -> ok.
boot() ->
    {ok, _} = gen_server:start({local, ?MODULE}, ?MODULE, [], []),
    ok.

%% @doc Returns the worker's answer. The worker keeps to the timeouts.
-spec request(quorate_frame:message(), Tail :: iodata()) -> term().
request(Message, Tail) -> gen_server:call(?MODULE, {request, Message, Tail}, infinity).

%% @doc As {@link request/2}, for a write, which removes the timers that the caller has received.
-spec write(map(), [quorate_frame:timer()], State :: binary()) -> term().
write(Options, Timers, State) ->
    gen_server:call(?MODULE, {write, Options, Timers, State}, infinity).

-spec tell(quorate_frame:message()) -> ok.
tell(Message) -> send(quorate_frame:message(0, Message, <<>>)).

%% @doc Sends a frame, after the replies that the child has given so far.
-spec send(iodata()) -> ok.
send(Frame) -> gen_server:cast(?MODULE, {send, Frame}).

-spec about() -> #{id := quorate:id(), epoch := quorate:epoch(), state_max := pos_integer(),
                   load_max := integer(), timers := quorate_timers:timers(), module => module(),
                   is_tree := boolean(), restore => quorate_outbox:restore() | unknown}.
about() -> persistent_term:get(?MODULE).

-spec receive_timers(pid()) -> ok.
receive_timers(Pid) -> gen_server:cast(?MODULE, {receiver, Pid}).

-spec started(pid()) -> ok.
started(Child) -> gen_server:cast(?MODULE, {started, Child}).

%% @doc Answers the request for a checkpoint, which came after this many timers.
-spec checkpointed(pos_integer(), Timers :: non_neg_integer(),
                   {ok, binary()} | {error, atom(), binary()}) -> ok.
checkpointed(Number, Timers, Result) ->
    gen_server:cast(?MODULE, {checkpointed, Number, Timers, Result}).

%% @doc Reports the call of a function that is not available in here.
-spec forbid(module(), atom()) -> {error, forbidden}.
forbid(Module, Function) ->
    Name = <<(atom_to_binary(Module))/binary, ":", (atom_to_binary(Function))/binary>>,
    ok = tell({denied, binary_part(Name, 0, min(255, byte_size(Name)))}),
    {error, forbidden}.

%% @doc Runs a function of `quorate_server' that needs the worker's tables or the cluster.
-spec only_outside(Function :: atom(), fun(() -> Result)) -> Result | {error, forbidden}.
only_outside(Function, Fun) ->
    case whereis(?MODULE) of
        undefined -> Fun();
        _ -> forbid(quorate_server, Function)
    end.

%% @doc Returns a term as text, for when the worker refuses the term.
-spec text(term()) -> binary().
text(Term) ->
    Text = io_lib:format("~0tP", [quorate_redact:term(Term), 40],
                         [{chars_limit, ?TEXT_CHARACTERS}]),
    <<_/binary>> = unicode:characters_to_binary(string:slice(Text, 0, ?TEXT_CHARACTERS)).

-spec init([]) -> {ok, #state{}}.
init([]) ->
    _ = process_flag(priority, high),
    ok = os:set_signal(sigterm, ignore),
    {ok, Channel} = gen_tcp:fdopen(?CHANNEL, [local, binary, {packet, 4}, {active, true},
                                              {buffer, 65536}]),
    {ok, put_frame(quorate_frame:message(0, booted, <<>>), #state{channel = Channel})}.

-spec handle_call(term(), gen_server:from(), #state{}) -> {noreply, #state{}}.
handle_call({request, Message, Tail}, From, #state{next = Number, waiting = Waiting} = State) ->
    {noreply, put_frame(quorate_frame:message(Number, Message, Tail),
                        State#state{next = Number rem 16#ffffffff + 1,
                                    waiting = Waiting#{Number => From}})};
handle_call({write, Options, Timers, Bytes}, {Pid, _} = From, #state{receiver = Pid} = State) ->
    Received = received(State),
    handle_call({request, {write, Options, Timers, Received}, Bytes}, From, saved(Received, State));
handle_call({write, Options, Timers, Bytes}, From, State) ->
    handle_call({request, {write, Options, Timers, none}, Bytes}, From, State).

-spec handle_cast(term(), #state{}) -> {noreply, #state{}}.
handle_cast({send, Frame}, State) ->
    {noreply, put_frame(Frame, State)};
handle_cast({started, Child}, #state{receiver = Receiver} = Before) ->
    State = put_frame(quorate_frame:message(0, started, <<>>), Before#state{child = Child}),
    case Receiver =:= none andalso can_receive(Child) of
        true -> handle_cast({receiver, Child}, State);
        false -> {noreply, State}
    end;
handle_cast({receiver, Pid}, #state{receiver = Pid} = State) ->
    {noreply, State};
handle_cast({receiver, Pid}, #state{timers = Timers} = State) ->
    lists:foreach(fun({_, Timer}) -> Pid ! Timer end, lists:reverse(Timers)),
    {noreply, put_frame(quorate_frame:message(0, receiver, <<>>), State#state{receiver = Pid})};
handle_cast({checkpointed, Number, Timers, {ok, Bytes}}, #state{receiver = Receiver} = State) ->
    %% The checkpoint would remove timers that a new receiver has yet to get.
    case State#state.timers =:= [] orelse is_pid(Receiver) andalso is_process_alive(Receiver) of
        true -> {noreply, put_frame(quorate_frame:message(Number, state, Bytes),
                                    saved(Timers, State))};
        false -> handle_cast({checkpointed, Number, Timers, {error, restarting, <<>>}}, State)
    end;
handle_cast({checkpointed, Number, _, {error, Why, Text}}, State) ->
    {noreply, put_frame(quorate_frame:message(Number, {no_state, Why}, Text), State)}.

-spec handle_info(term(), #state{}) -> {noreply, #state{}} | {noreply, #state{}, hibernate}.
%% Frees the frame before the child decodes the state in it.
handle_info({tcp, Channel, Frame}, #state{channel = Channel} = State)
  when byte_size(Frame) >= ?COLLECT_SIZE ->
    {noreply, order(quorate_etf:decode(Frame), State), hibernate};
handle_info({tcp, Channel, Frame}, #state{channel = Channel} = State) ->
    {noreply, order(quorate_etf:decode(Frame), State)};
handle_info({{?MODULE, Number}, {'$quorate_tree' = Tag, Result, Simpler}}, State) ->
    {noreply, put_frame(quorate_frame:reply(Number, {Tag, Result}, {Tag, Simpler}), State)};
handle_info({{?MODULE, Number}, Reply}, State) ->
    {noreply, put_frame(quorate_frame:reply(Number, Reply, simpler(Reply)), State)};
%% A port doesn't close a descriptor that it has not opened itself.
handle_info({{closed, Descriptor}, _, port, _, _}, State) ->
    {ok, File} = prim_file:file_desc_to_ref(Descriptor, [read]),
    _ = prim_file:close(File),
    {noreply, State};
handle_info({tcp_closed, Channel}, #state{channel = Channel}) ->
    erlang:halt(0);
handle_info(_, State) ->
    {noreply, State}.

-spec terminate(term(), #state{}) -> no_return().
terminate(Reason, _) ->
    erlang:halt(lists:sublist(binary_to_list(text({?MODULE, Reason})), 200)).

%% Internals

put_frame(Frame, #state{channel = Channel} = State) ->
    _ = gen_tcp:send(Channel, Frame), % or the keeper ends this machine
    State.

order({call, Number, Request}, #state{child = Child} = State) when is_pid(Child) ->
    Child ! {'$gen_call', {self(), {?MODULE, Number}},
             case Request of
                 {'$quorate_server' = Tag, Body, #{left := Ms} = Meta} when is_integer(Ms) ->
                     {Tag, Body, Meta#{until => quorate_deadline:in(Ms)}};
                 _ ->
                     Request
             end},
    State;
order({message, Message}, #state{child = Child} = State) when is_pid(Child) ->
    Child ! Message,
    State;
order({count, Number}, #state{child = Child} = State) when is_pid(Child) ->
    Length = case process_info(Child, message_queue_len) of
                 {message_queue_len, Count} -> Count;
                 undefined -> 0
             end,
    put_frame(quorate_frame:message(Number, {mailbox, Length}, <<>>), State);
order({answer, Number, Answer}, #state{waiting = Waiting} = State) ->
    {From, Rest} = maps:take(Number, Waiting),
    ok = gen_server:reply(From, case Answer of
                                    socket -> take_socket(From);
                                    _ -> Answer
                                end),
    State#state{waiting = Rest};
order({timer, Key, Message}, #state{receiver = Receiver, delivered = Count} = State) ->
    Timer = {quorate_timer, quorate_untrusted:trust(Key), quorate_untrusted:trust(Message)},
    _ = case is_pid(Receiver) of
            true -> Receiver ! Timer;
            false -> ok
        end,
    State#state{delivered = Count + 1, timers = [{Count + 1, Timer} | State#state.timers]};
order({watched, IsWatched}, State) ->
    ok = persistent_term:put(quorate_is_watched, IsWatched),
    State;
order(prove, State) ->
    Proof = {proof, refusal(prim_file:list_dir("/")), refusal(gen_udp:open(0))},
    put_frame(quorate_frame:message(0, Proof, <<>>), State);
order({start, #{context := Context, child := #{start := {Module, _, _}}} = Order}, State) ->
    About = maps:merge(maps:with([id, epoch], Context),
                       maps:with([state_max, load_max, module, restore], Order)),
    ok = persistent_term:put(?MODULE, About#{timers => maps:get(timers, Order, #{}),
                                             is_tree => Module =:= quorate_tree}),
    ok = quorate_host:use_stand_ins(),
    ok = replace_modules(),
    _ = spawn(fun() -> tell_when_idle(?LOOKS_MAX, ?IDLE_LOOKS) end),
    State#state{parent = spawn_opt(quorate_inside_child, init, [Order], [{fullsweep_after, 0}])};
order({checkpoint, Number}, #state{delivered = Timers} = State) ->
    to_parent({checkpoint, Number, Timers}, State);
order(Order, State) ->
    to_parent(Order, State).

to_parent(Order, #state{parent = Parent} = State) when is_pid(Parent) ->
    Parent ! {?MODULE, Order},
    State.

%% The worker lets the next machine boot then.
tell_when_idle(Left, Wanted) when Left =:= 0; Wanted =:= 0 ->
    tell(idle);
tell_when_idle(Left, Wanted) ->
    receive after ?LOOK_MS -> ok end,
    tell_when_idle(Left - 1, case statistics(total_active_tasks_all) of
                                 1 -> Wanted - 1;
                                 _ -> ?IDLE_LOOKS
                             end).

%% The worker has passed it before its answer. If the caller has gone, the socket is closed.
take_socket({Caller, _}) ->
    {ok, Connections} = connections(),
    case socket:recvmsg(Connections, 1, 64, [], infinity) of
        {ok, #{ctrl := [#{type := rights, data := <<Descriptor:32/native>>}]}} ->
            {ok, Socket} = inet:fdopen(Descriptor, [{active, false}], tcp, inet, stream, local_tcp),
            _ = erlang:monitor(port, Socket, [{tag, {closed, Descriptor}}]),
            case gen_tcp:controlling_process(Socket, Caller) of
                ok -> {ok, Socket};
                {error, _} -> ok = gen_tcp:close(Socket), {error, closed}
            end;
        _ ->
            {error, emfile}
    end.

connections() ->
    case get(?CONNECTIONS) of
        undefined -> _ = put(?CONNECTIONS, socket:open(?CONNECTIONS)), connections();
        Opened -> Opened
    end.

refusal({error, Reason}) -> Reason;
refusal({ok, _}) -> allowed.

%% The exception of a server often has pids or funs in it.
simpler({error, {exception, Class, Reason, Stack} = Exception}) ->
    Text = case quorate_server_mistakes:explain(Exception) of
               {ok, Mistake} when is_tuple(Reason) ->
                   <<(atom_to_binary(element(1, Reason)))/binary, ": ", Mistake/binary>>;
               _ ->
                   text({Reason, quorate_server_mistakes:without_state(Stack)})
           end,
    {error, {exception, Class, Text, []}};
simpler({error, {not_saved, Reason}}) ->
    {error, {not_saved, text(Reason)}};
simpler(_) ->
    none.

%% Returns how many timers the receiver has taken, up to the first that is still in its mailbox.
received(#state{timers = [], delivered = Count}) ->
    Count;
received(#state{receiver = Receiver, timers = Timers, delivered = Count}) ->
    Mailbox = case process_info(Receiver, messages) of
                  {messages, Messages} -> [Timer || {quorate_timer, _, _} = Timer <- Messages];
                  undefined -> []
              end,
    lists:min([Count | [Number - 1 || {Number, Timer} <- Timers, lists:member(Timer, Mailbox)]]).

saved(Count, #state{timers = Timers} = State) ->
    State#state{timers = [Timer || {Number, _} = Timer <- Timers, Number > Count]}.

%% Internals: the modules that the user's code and OTP call by name

replace_modules() ->
    lists:foreach(fun({Source, Names}) ->
                          {_, Beam, File} = code:get_object_code(Source),
                          [replace(Name, File, Beam) || Name <- Names]
                  end,
                  [{quorate_inside_api, [quorate]},
                   {quorate_inside_call, [quorate_call]},
                   {quorate_inside_tcp, [inet_tcp, inet6_tcp]},
                   {quorate_inside_udp, [inet_udp]}]).

replace(Name, File, Beam) ->
    true = code:unstick_mod(Name),
    {module, Name} = code:load_binary(Name, File, rename(Beam, atom_to_binary(Name))).

%% A module's name is the first atom of its file.
rename(<<"FOR1", _:32, "BEAM", Chunks/binary>>, Name) ->
    Renamed = iolist_to_binary(chunks(Chunks, Name)),
    <<"FOR1", (byte_size(Renamed) + 4):32, "BEAM", Renamed/binary>>;
rename(Compressed, Name) ->
    rename(zlib:gunzip(Compressed), Name).

chunks(<<Id:4/binary, Size:32, Data:Size/binary, _:((-Size) band 3)/binary, Rest/binary>>, Name) ->
    New = case Id of <<"AtU8">> -> first_atom(Data, Name); _ -> Data end,
    [Id, <<(byte_size(New)):32>>, New, <<0:(8 * ((-byte_size(New)) band 3))>> | chunks(Rest, Name)];
chunks(<<>>, _) ->
    [].

%% Since OTP 28 the count is negative, and a size of 16 to 255 follows the byte 8.
first_atom(<<Count:32/signed, Size, _:Size/binary, Rest/binary>>, Name) when Count > 0 ->
    <<Count:32, (byte_size(Name)), Name/binary, Rest/binary>>;
first_atom(<<Count:32, 8, Size, _:Size/binary, Rest/binary>>, Name) when byte_size(Name) < 16 ->
    <<Count:32, (byte_size(Name)):4, 0:4, Name/binary, Rest/binary>>;
first_atom(<<Count:32, 8, Size, _:Size/binary, Rest/binary>>, Name) ->
    <<Count:32, 8, (byte_size(Name)), Name/binary, Rest/binary>>.

%% A supervisor would drop the messages of timers.
can_receive(Child) ->
    {Module, _, _} = proc_lib:translate_initial_call(Child),
    Module =/= supervisor andalso Module =/= quorate_tree_wrapper.
