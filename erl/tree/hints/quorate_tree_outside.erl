%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells whose a process, table or registry outside of a tree is: the user's, a library's, or
%% OTP's. The hints of watched starts and of `check/3' are only about the user's.
-module(quorate_tree_outside).

-export([is_client/2, is_users/1, is_users_code/2, is_system/1, is_quorate/1, is_table/2]).
-export([is_library/1, is_event_manager/2, registry/1, holders/1, name/1]).

-include("../quorate_tree_otp.hrl").

%% Their tables hold no data of the user.
-define(SYSTEM, [kernel, stdlib, elixir, logger, ex_unit, mix, quorate]).
%% These belong to no application.
-define(LOADERS, [code_server, erl_prim_loader, init]).

%% @doc Takes the receiver of a message from a server of `Module'. A library, such as a pool of
%% connections, gets the sender's pid with each request. A task gets that of its owner.
-spec is_client(To :: term(), module()) -> boolean().
is_client(To, _) when not is_pid(To) -> false;
is_client(To, _) when node(To) =/= node() -> true;
is_client(To, Module) ->
    quorate_tree_name_table:address(To) =/= error
        orelse is_process_alive(To) andalso quorate_process_kind:of_process(To) =/= task
               andalso runs_users_code(To, Module).

%% @doc Returns true for a `gen_event' of the application of `Module', or of none. Its code is
%% OTP's, so only its application tells it from a library's, such as a logger.
-spec is_event_manager(pid(), module()) -> boolean().
is_event_manager(Pid, Module) ->
    module(Pid) =:= gen_event
        andalso lists:member(application:get_application(Pid),
                             [undefined, application:get_application(Module)]).

-spec is_users(pid()) -> boolean().
is_users(Pid) ->
    case {application:get_application(Pid), module(Pid)} of
        {_, ?REGISTRY_PARTITION} -> false;
        {{ok, Application}, _} -> not lists:member(Application, ?SYSTEM);
        {undefined, _} -> not lists:member(name(Pid), ?LOADERS)
    end.

%% @doc Returns whether code belongs to the application of `Module', or to none.
-spec is_users_code(Code :: module(), module()) -> boolean().
is_users_code(Code, Module) ->
    lists:member(application:get_application(Code),
                 [undefined, application:get_application(Module)]).

%% @doc Returns true for a module of OTP, Elixir or Quorate, whose application may not be loaded.
-spec is_library(module()) -> boolean().
is_library(Module) ->
    is_quorate({Module, init, 1}) orelse lists:member(Module, erlang:pre_loaded())
        orelse lists:any(fun(Top) -> is_below(code:is_loaded(Module), Top) end,
                         [code:lib_dir(Name) || Name <- [kernel, stdlib, elixir]]).

%% @doc Returns true for a process of OTP, Elixir or Quorate, and if it has exited.
-spec is_system(pid()) -> boolean().
is_system(Pid) when node(Pid) =/= node() ->
    false;
is_system(Pid) ->
    case {is_process_alive(Pid), module(Pid)} of
        {false, _} -> true;
        {_, proc_lib} -> not is_users(Pid);
        {_, Module} ->
            is_quorate({Module, init, 1})
                orelse lists:member(application:get_application(Module),
                                    [{ok, Application} || Application <- ?SYSTEM])
    end.

-spec is_quorate(Function :: mfa() | undefined) -> boolean().
is_quorate({Module, _, _}) ->
    Name = atom_to_list(Module),
    lists:prefix("quorate_", Name) orelse lists:prefix("Elixir.Quorate.", Name);
is_quorate(undefined) ->
    false.

-spec is_table(ets:table(), Own :: [pid()]) -> boolean().
is_table(Table, Own) ->
    Owner = ets:info(Table, owner),
    is_pid(Owner) andalso not lists:member(Owner, Own) andalso is_users(Owner).

%% @doc Only a unique key can be a name. Phoenix.PubSub also dispatches on the other nodes.
-spec registry(atom()) -> unique | duplicate | other.
registry(Registry) -> registry('Elixir.Registry', Registry).

-spec holders(Via :: tuple()) -> [{pid(), Value :: term()}].
holders(Via) -> holders('Elixir.Registry', element(1, Via), element(2, Via)).

%% @doc Returns the registered name of a process, or else the module of a server.
-spec name(pid()) -> atom().
name(Pid) when node(Pid) =/= node() ->
    undefined;
name(Pid) ->
    case {process_info(Pid, registered_name), quorate_process_kind:of_process(Pid)} of
        {{_, Name}, _} -> Name;
        {_, server} -> module(Pid);
        _ -> undefined
    end.

%% Internals

is_below({file, File}, Top) when is_list(File), is_list(Top) -> lists:prefix(Top, File);
is_below(_, _) -> false.

module(Pid) -> element(1, proc_lib:translate_initial_call(Pid)).

runs_users_code(Pid, Module) ->
    case module(Pid) of
        proc_lib -> process_info(Pid, registered_name) =:= [] orelse is_users(Pid);
        Code -> is_users_code(Code, Module)
    end.

%% The module is a variable for xref and Dialyzer, which run without Elixir.
holders(Module, Registry, Key) ->
    try Module:lookup(Registry, Key)
    catch error:_ -> [] % it has exited
    end.

registry(Module, Registry) ->
    try Module:whereis_name({Registry, ?MODULE}) of
        _ -> unique
    catch
        error:_ ->
            try Module:meta(Registry, pubsub) of
                error -> duplicate;
                _ -> other
            catch
                error:_ -> other
            end
    end.
