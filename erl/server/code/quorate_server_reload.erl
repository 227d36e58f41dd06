%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Notices when the code of a running server has changed, so that its state is loaded again and
%% never saved under the wrong `vsn'. It keeps the digests of the server's module and of the modules
%% of its Elixir structs, which a recompilation or a hot upgrade can replace at any moment.
%%
%% After a write it searches only the first terms of the state for new types of structs, and may
%% therefore miss a change to a struct's module. An exception in a callback makes it search the
%% whole state.
-module(quorate_server_reload).

-include("../quorate_server_process.hrl").

-export([digest/1, new/4, is_current/1, is_same_vsn/1, add_structs/2, check_structs/2, save/3]).

-export_type([code/0, digest/0]).

%% Each call runs these.
-compile({inline, [digest/1]}).

-record(code, {module :: module(),
               digest :: digest(),
               vsn :: non_neg_integer(),
               save_as :: non_neg_integer() | none,
               has_save :: boolean(),
               structs = [] :: [{module(), digest() | outdated}]}).

-opaque code() :: #code{}.
-type digest() :: binary() | none. % `none': the module is not loaded

%% After each write of a changed state, this many terms of the state are searched for new structs.
-define(TERMS_MAX, 256).

-spec digest(module()) -> digest().
digest(Module) ->
    try erlang:get_module_info(Module, md5)
    catch error:badarg -> none
    end.

%% @doc Describes the code that has loaded a state.
-spec new(module(), digest(), quorate_server_options:options(), State :: term()) -> code().
new(Module, Digest, #{vsn := Vsn} = Options, State) ->
    add(quorate_server_structs:modules(State, infinity),
        #code{module = Module, digest = Digest, vsn = Vsn,
              save_as = maps:get(save_as, Options, none),
              has_save = erlang:function_exported(Module, save, 1)}).

-spec is_current(code()) -> boolean().
is_current(#code{module = Module, digest = Digest, structs = []}) ->
    digest(Module) =:= Digest;
is_current(#code{module = Module, digest = Digest, structs = Structs}) ->
    digest(Module) =:= Digest andalso are_current(Structs).

%% @doc Returns whether the module that is loaded now has the same `vsn' and `save_as'.
-spec is_same_vsn(code()) -> boolean().
is_same_vsn(#code{module = Module, digest = Digest, vsn = Vsn, save_as = SaveAs}) ->
    digest(Module) =:= Digest
        orelse try quorate_server_options:read(Module) of
                   {ok, #{vsn := Vsn} = Options} -> maps:get(save_as, Options, none) =:= SaveAs;
                   _ -> false
               catch
                   _:_ -> false
               end.

%% @doc Notes the structs that a changed state has gained, as far as a short search finds them.
-spec add_structs(Before :: {loaded, term()} | unloaded, #server{}) -> #server{}.
add_structs(Same, #server{data = #data{state = Same}} = Server) ->
    Server;
add_structs(_, #server{code = Code, data = #data{state = {loaded, State}}} = Server) ->
    case quorate_server_structs:modules(State, ?TERMS_MAX) of
        [] -> Server;
        Modules -> Server#server{code = add(Modules, Code)}
    end;
add_structs(_, Server) ->
    Server.

%% @doc Runs after an exception, whose cause may be a struct that the short search has missed and
%% that lacks a new field. If there is one, the code counts as changed, so the state is loaded
%% again.
-spec check_structs(State :: term(), #server{}) -> #server{}.
check_structs(State, #server{code = #code{module = Module} = Code} = Server) ->
    case quorate_server_structs:update({Module, []}, State) of
        State -> Server;
        _ -> Server#server{code = Code#code{structs = [{Module, outdated}]}}
    end.

%% @doc Returns what is stored of a state, with its version. Fails if the module got another
%% `vsn', since its new save/1 expects another shape of the state.
-spec save({loaded, State :: term()} | unloaded, code() | undefined,
           quorate_server_value:store()) ->
          {ok, quorate_server_value:state()} | {error, Reason :: term()}.
save(unloaded, _, _) ->
    {ok, unloaded};
save({loaded, State}, #code{has_save = false, save_as = none, vsn = Vsn}, _) ->
    {ok, {Vsn, State}};
save({loaded, State}, Code, Store) ->
    Result = try stored(State, Code, Store)
             catch Class:Reason:Stack ->
                 Exception = {exception, Class, Reason, Stack},
                 _ = (quorate_host:worker()):count_exception(save, Exception),
                 {error, Exception}
             end,
    case is_same_vsn(Code) of
        true -> Result;
        false -> {error, code_changed}
    end.

%% Internals

stored(State, #code{module = Module, vsn = Vsn, save_as = none}, _) ->
    {ok, {Vsn, Module:save(State)}};
stored(State, #code{module = Module, vsn = Vsn, save_as = SaveAs}, Store) ->
    Saved = quorate_server_value:save(Module, State),
    case quorate_server_dump:applies(SaveAs, quorate_server_value:vsn(Store))
        andalso quorate_server_value:is_changed(Saved, Store) of
        true -> dumped(quorate_server_dump:dump(Module, SaveAs, State, Saved), SaveAs, Saved);
        false -> {ok, {Vsn, Saved}}
    end.

dumped({ok, Dumped}, SaveAs, Saved) -> {ok, {SaveAs, Dumped, Saved}};
dumped({error, Reason}, _, _) -> {error, Reason}.

are_current([{Module, Digest} | Rest]) -> digest(Module) =:= Digest andalso are_current(Rest);
are_current([]) -> true.

%% Code can make a struct without loading its module, which has no digest until it is loaded.
add(Modules, #code{module = Own, structs = Known} = Code) ->
    Code#code{structs = [begin _ = code:ensure_loaded(Module), {Module, digest(Module)} end
                         || Module <- Modules, Module =/= Own,
                            not lists:keymember(Module, 1, Known)] ++ Known}.
