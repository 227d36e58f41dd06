%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds the callback module of a server on this node. The sandbox's specification names the
%% module that created the server. But users may rename a module and keep its option `name', which
%% is in the server's id; then the module with that `name' has to be searched.
%%
%% The search reads the code path. So one process searches at a time, and the servers of a node
%% share its result.
-module(quorate_server_finder).

-export([find/2, find/3, find_now/2, former/2, shared_name/2]).

%% A search is repeated only after this time, plus ten times as long as it took.
-define(AGAIN_MS, 1000).
-define(CALLBACKS, [{init, 1}, {handle_call, 3}]).
-define(OPTIONS, [{options, 0}, {'__quorate_options__', 0}]).

%% @equiv find(Id, Arguments, [])
-spec find(quorate:id(), quorate_server_options:arguments()) -> module().
find(Id, Arguments) -> find(Id, Arguments, []).

%% @doc Returns the first module that has the server's name: the stored module, one of `Hints', or
%% any other. Without such a module it returns the stored module. Never raises.
-spec find(quorate:id(), quorate_server_options:arguments(), Hints :: [module()]) -> module().
find(_, #{found := Module}, _) ->
    Module; % by the worker of an isolated server, which has read its policy
find(Id, #{module := Stored} = Arguments, Hints) ->
    Name = name(Id, Arguments),
    case lists:search(fun(Module) -> has_name(Module, Name) end, [Stored | Hints]) of
        {value, Module} -> Module;
        false -> choose(Id, Stored, search(Name))
    end.

%% @doc As {@link find/2}, but a recent search that has missed the module is repeated at once. An
%% isolated server looks for its module only once, at its start.
-spec find_now(quorate:id(), quorate_server_options:arguments()) -> module().
find_now(Id, Arguments) ->
    Module = find(Id, Arguments),
    case has_name(Module, name(Id, Arguments)) of
        true ->
            Module;
        false ->
            _ = persistent_term:erase({?MODULE, until}),
            find(Id, Arguments)
    end.

%% @doc Returns the names that the module of a server has had, or may have had.
-spec former(quorate:id(), quorate_server_options:arguments()) -> [binary()].
former(Id, #{module := Stored} = Arguments) ->
    [<<"Elixir.", (name(Id, Arguments))/binary>>
     | [atom_to_binary(Module) || Module <- [Stored | maps:get(former, Arguments, [])]]].

%% @doc Returns the name that two modules of this node both give their servers.
-spec shared_name(module(), module()) -> {ok, binary()} | none.
shared_name(One, Other) ->
    case {name(One), name(Other)} of
        {{ok, Name}, {ok, Name}} -> {ok, Name};
        _ -> none
    end.

%% Internals

%% An id is the scope, the name, a slash and the key.
name(Id, #{scope := Scope}) ->
    hd(binary:split(binary_part(Id, byte_size(Scope), byte_size(Id) - byte_size(Scope)), <<"/">>)).

has_name(Module, Name) -> lists:member(name(Module), [{ok, Name}, failed]).

%% `failed': options/0 has raised, which the load reports.
name(Module) ->
    try quorate_server_options:prefix(Module, <<>>) of
        {ok, Prefix} ->
            case erlang:function_exported(Module, handle_call, 3) of
                true -> {ok, binary_part(Prefix, 0, byte_size(Prefix) - 1)};
                false -> none
            end;
        {error, _} ->
            none
    catch
        _:_ -> failed
    end.

choose(_, _, [Module]) ->
    Module;
choose(_, Stored, []) ->
    Stored;
choose(Id, Stored, Modules) ->
    logger:warning("quorate: server ~ts can't choose its module, since ~0tp have the same name; "
                   "give that name to only one module", [quorate_log:text(Id), Modules]),
    Stored.

search(Name) ->
    Known = fun() -> [Module || Module <- maps:get(Name, persistent_term:get(?MODULE, #{}), []),
                                name(Module) =:= {ok, Name}]
            end,
    case Known() of
        [] -> await(spawn(fun index_alone/0)), Known();
        Modules -> Modules
    end.

await(Process) ->
    Ref = erlang:monitor(process, Process),
    receive {'DOWN', Ref, process, _, _} -> ok end.

%% Builds the index from names to modules. The registered name is the lock: a second process only
%% waits for the first. `until' is the time before which the index is not built again.
index_alone() ->
    try register(?MODULE, self()) of
        true ->
            Now = quorate_deadline:now_ms(),
            Now < persistent_term:get({?MODULE, until}, Now) orelse index(Now)
    catch
        error:badarg -> await(?MODULE)
    end.

index(Began) ->
    Named = [{Name, Module} || Module <- candidates(), {ok, Name} <- [name(Module)]],
    ok = persistent_term:put(?MODULE, maps:groups_from_list(fun({Name, _}) -> Name end,
                                                            fun({_, Module}) -> Module end, Named)),
    Now = quorate_deadline:now_ms(),
    persistent_term:put({?MODULE, until}, Now + ?AGAIN_MS + 10 * (Now - Began)).

%% Loads no module without the exports of a server, and doesn't read the files of OTP. In a release
%% the user's applications are in OTP's directory too, so those that depend on Quorate are read.
candidates() ->
    Users = maps:from_keys([atom_to_list(Module)
                            || {App, _, _} <- application:loaded_applications(),
                               {ok, Needed} <- [application:get_key(App, applications)],
                               lists:member(quorate, Needed),
                               {ok, Modules} <- [application:get_key(App, modules)],
                               Module <- Modules], true),
    Otp = code:lib_dir(),
    [list_to_atom(Module) % allowed: a module in the code path
     || {Module, File, IsLoaded} <- code:all_available(),
        IsLoaded orelse is_map_key(Module, Users) orelse not lists:prefix(Otp, File),
        may_have_name(exports(Module, File, IsLoaded))].

may_have_name(Exports) -> ?CALLBACKS -- Exports =:= [] andalso ?OPTIONS -- Exports =/= ?OPTIONS.

exports(Module, _, true) ->
    [Export || {Function, Arity} = Export <- ?CALLBACKS ++ ?OPTIONS,
               erlang:function_exported(list_to_existing_atom(Module), Function, Arity)];
exports(_, File, false) ->
    case beam_lib:chunks(File, [exports]) of
        {ok, {_, [{exports, Exports}]}} -> Exports;
        {error, _, _} -> []
    end.
