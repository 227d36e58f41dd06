%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc As quorate_tree_otp, for the internals of work and subscriptions: how processes are
%% spawned, the server of the module `timer', sockets and native resources.
-module(quorate_tree_runtime).

-export([spawned/1, is_task_supervisor/0, is_registry/1, callers/1, in_dictionary/2]).
-export([living_ancestor/1]).
-export([spawned_server/1, spawned_unlinked_server/1, hide_registration/3, await_trace/1]).
-export([send_interval/3, cancel_timer/2]).
-export([vm/0, is_resource/1, socket/1, monitor_socket/1, tls_sockets/0, closed_port/0]).
-export([is_async/1]).

-include("../quorate_tree_otp.hrl").

%% In the second word of a reference.
-define(RESOURCE_BIT, (1 bsl 17)).
%% OTP 25 has 28 bits for the number of a port, and counts up from 0.
-define(PORT_MAX, (1 bsl 28 - 1)).
-define(BELOW_ALL_NUMBERS, -1.0e300).

%% Processes

%% @doc Returns once the tracer has received the events that these processes have caused so far.
-spec await_trace(pid() | all) -> ok.
await_trace(Traced) ->
    Ref = erlang:trace_delivered(Traced),
    receive {trace_delivered, _, Ref} -> ok end.

%% @doc Returns what a process is that was spawned with this call. A `detached' server has a name
%% and no link, so it can be in use although nothing in the tree leads to it.
-spec spawned({module(), atom(), [term()]}) -> server | detached | task | {module(), atom()}.
spawned({proc_lib, init_p, [_, _, Module, Name, Args]}) -> spawned({Module, Name, Args});
spawned({proc_lib, init_p, [_, _, Fun]}) -> spawned({erlang, apply, [Fun, []]});
spawned({erlang, apply, [Fun, _]}) when is_function(Fun) ->
    {element(2, erlang:fun_info(Fun, module)), element(2, erlang:fun_info(Fun, name))};
spawned({gen, init_it, [_, _, self, _Name, Module, _, _]})
  when Module =/= quorate_tree_name_table ->
    detached;
spawned({gen, init_it, _}) -> server;
spawned({'Elixir.Task.Supervised', _, _}) -> task;
spawned({Module, Name, _}) -> {Module, Name}.

%% @doc Returns whether this call begins a task that owes its caller a result.
-spec is_async({module(), atom(), [term()]}) -> boolean().
is_async({proc_lib, init_p, [_, _, Module, Name, Args]}) -> is_async({Module, Name, Args});
is_async({Module, Name, _}) -> {Module, Name} =:= {'Elixir.Task.Supervised', reply}.

%% @doc Returns the callback module and the ancestors of a server that was spawned with this call.
-spec spawned_server({module(), atom(), [term()]}) -> {module(), [pid() | atom()]} | none.
spawned_server({proc_lib, init_p, [Parent, Ancestors, gen, init_it, [Behaviour | Args]]})
  when Behaviour =:= gen_server; Behaviour =:= gen_statem ->
    [_Options, _Argument, Module | _] = lists:reverse(Args),
    {Module, [Parent | Ancestors]};
spawned_server(_) ->
    none.

-spec spawned_unlinked_server({module(), atom(), [term()]}) -> {ok, module()} | error.
spawned_unlinked_server({proc_lib, init_p, [_, _, gen, init_it, [_, _, self | _]]} = Call) ->
    case spawned_server(Call) of
        {Module, _} -> {ok, Module};
        none -> error
    end;
spawned_unlinked_server(_) ->
    error.

-spec is_task_supervisor() -> boolean().
is_task_supervisor() -> get('$initial_call') =:= {supervisor, ?TASK_SUPERVISOR, 1}.

%% @doc `Registry.register' links to such a process.
-spec is_registry(Link :: term()) -> boolean().
is_registry(Link) ->
    is_pid(Link) andalso node(Link) =:= node()
        andalso element(1, proc_lib:translate_initial_call(Link)) =:= ?REGISTRY_PARTITION.

%% @doc Hides a process from `Registry.dispatch', which no public function can do for another
%% process. It still has its key. A public function confirms that the tables are the expected ones.
%% That takes longer with each subscriber, so the caller does it once for each registry.
-spec hide_registration(pid(), {Registry :: atom(), Key :: term()}, Value :: term()) ->
          ok | unknown_layout.
hide_registration(Pid, {Registry, _} = Place, Value) ->
    Confirmed = {?MODULE, Registry},
    case get(Confirmed) =/= whereis(Registry) andalso is_visible(Pid, Place, Value) of
        false ->
            delete_rows(Pid, Place, Value);
        true ->
            %% The process may be registering a second time just now.
            case is_hidden(Pid, Place, Value) orelse is_hidden(Pid, Place, Value) of
                true -> _ = put(Confirmed, whereis(Registry)), ok;
                false -> unknown_layout
            end
    end.

%% @doc Returns the processes for which a local task works.
-spec callers(pid()) -> [term()].
callers(Pid) ->
    case in_dictionary('$callers', Pid) of
        Callers when length(Callers) > 0 -> Callers;
        _ -> []
    end.

%% @doc Returns the local parent of a local process. If that has exited, `proc_lib' may know more.
-spec living_ancestor(pid()) -> pid() | none.
living_ancestor(Pid) ->
    case process_info(Pid, parent) of
        {_, Parent} ->
            case is_alive(Parent) of
                true -> Parent;
                false -> first_alive(in_dictionary('$ancestors', Pid))
            end;
        undefined ->
            none
    end.

-spec in_dictionary(Key :: atom(), Process :: term()) -> term() | undefined.
in_dictionary(Key, Pid) when is_pid(Pid), node(Pid) =:= node() ->
    case process_info(Pid, dictionary) of
        {_, Dictionary} -> proplists:get_value(Key, Dictionary);
        undefined -> undefined
    end;
in_dictionary(_, _) ->
    undefined.

%% The module `timer'

%% @doc As `timer:send_interval/2', but counts from a monotonic time, which no public function can.
-spec send_interval(Since :: integer(), Ms :: non_neg_integer(), term()) -> reference().
send_interval(Since, Ms, Message) ->
    _ = is_pid(whereis(timer_server)) orelse timer:start(),
    Request = {apply_interval, {Since, Ms, self(), {timer, send, [self(), Message]}}},
    {ok, {interval, Ref}} = gen_server:call(timer_server, Request, infinity),
    Ref.

-spec cancel_timer(once | interval, reference()) -> ok.
cancel_timer(Type, Ref) ->
    {ok, cancel} = gen_server:call(timer_server, {cancel, {Type, Ref}}, infinity),
    ok.

%% Handles

%% @doc Returns a number for this run of the virtual machine, since those without a name all have
%% the same pids.
-spec vm() -> integer().
vm() ->
    case persistent_term:get({?MODULE, vm}, none) of
        none ->
            Started = erlang:system_info(start_time) + erlang:time_offset(),
            ok = persistent_term:put({?MODULE, vm}, Started),
            Started;
        Started ->
            Started
    end.

%% @doc Returns whether a reference stands for data in this virtual machine.
-spec is_resource(reference()) -> boolean().
is_resource(Ref) when node(Ref) =:= node() ->
    case term_to_binary(Ref) of
        <<131, 90, 3:16, _/binary>> = Bytes ->
            <<Second:32>> = binary_part(Bytes, byte_size(Bytes) - 8, 4),
            Second band ?RESOURCE_BIT =/= 0;
        _ ->
            false
    end;
is_resource(_) ->
    false.

%% @doc Examines the reference in a socket of the module `socket'.
-spec socket(reference()) -> open | closed | none.
socket(Ref) ->
    try is_resource(Ref) andalso on_socket(info, Ref) of
        #{rstates := States} ->
            case lists:member(closed, States) of true -> closed; false -> open end;
        _ ->
            none
    catch
        error:_ -> none
    end.

-spec monitor_socket(reference()) -> Monitor :: reference().
monitor_socket(Ref) -> on_socket(monitor, Ref).

%% @doc Returns the ports of the caller's TLS connections, whose processes monitor it.
-spec tls_sockets() -> [port()].
tls_sockets() ->
    {_, Watchers} = process_info(self(), monitored_by),
    [Port || Pid <- Watchers, is_pid(Pid), node(Pid) =:= node(),
             {ssl_gen_statem, _, _} <- [proc_lib:translate_initial_call(Pid)],
             {_, Links} <- [process_info(Pid, links)], Port <- Links, is_port(Port)].

%% @doc Returns another local port each time. An isolated tree may not open any.
-spec closed_port() -> port().
closed_port() ->
    Number = ?PORT_MAX - erlang:unique_integer([positive]) rem (?PORT_MAX div 4),
    Port = list_to_port("#Port<0." ++ integer_to_list(Number) ++ ">"),
    case erlang:port_info(Port) of
        undefined -> Port;
        _ -> closed_port()
    end.

%% Internals

is_alive(Pid) -> is_pid(Pid) andalso node(Pid) =:= node() andalso is_process_alive(Pid).

first_alive([Name | Rest]) when is_atom(Name), Name =/= undefined ->
    first_alive([whereis(Name) | Rest]);
first_alive([Pid | Rest]) ->
    case is_alive(Pid) of
        true -> Pid;
        false -> first_alive(Rest)
    end;
first_alive(_) ->
    none.

is_hidden(Pid, Place, Value) ->
    ok = delete_rows(Pid, Place, Value),
    not is_visible(Pid, Place, Value).

is_visible(Pid, {Registry, Key}, Value) ->
    try lists:member(Value, values('Elixir.Registry', [Registry, Key, Pid]))
    catch error:_ -> false % the registry has exited
    end.

%% The module is a variable for xref and Dialyzer, which run without Elixir.
values(Module, Args) -> apply(Module, values, Args).

%% Since Elixir 1.20, `{:duplicate, :key}' has ordered rows `{{Key, Pid, Number}, Value}'.
delete_rows(Pid, {Registry, Key}, Value) ->
    Delete = fun(Table) ->
                     case ets:info(Table, type) of
                         ordered_set -> delete_ordered(Table, {Key, Pid, ?BELOW_ALL_NUMBERS});
                         _ -> ets:delete_object(Table, {Key, {Pid, Value}})
                     end
             end,
    try lists:foreach(Delete, lists:flatmap(fun key_tables/1, ets:tab2list(Registry)))
    catch error:badarg -> ok % the registry has exited
    end.

%% A pattern would misread a key that has a map, or an atom such as `_'.
delete_ordered(Table, {Key, Pid, _} = After) ->
    case ets:next(Table, After) of
        {Key, Pid, _} = Next -> true = ets:delete(Table, Next), delete_ordered(Table, Next);
        _ -> true
    end.

key_tables({-2, {_Kind, _Partitions = 1, Table}}) -> [Table];
key_tables({Partition, Table, _}) when is_integer(Partition) -> [Table];
key_tables(_) -> [].

%% Dialyzer would refuse a socket that is made here, since the type is opaque.
on_socket(Function, Ref) -> socket:Function({'$socket', Ref}).
