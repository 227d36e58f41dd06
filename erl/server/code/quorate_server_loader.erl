%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Loads the module, the options and the state of a server, and loads them again when the code
%% has changed. A part of the server's process.
%%
%% A load finds the module, reads its options, makes the state by `init/1' or from the stored value,
%% updates the sandbox's stored options, and runs `resume/2'. If this node lacks the module, or the
%% state is from newer code, the server moves to a worker that can load it, and callers get `retry'.
%% After any other failure to load a saved state, it tries the workers with other code.
-module(quorate_server_loader).

-include("../quorate_server.hrl").
-include("../quorate_server_process.hrl").

-export([start/2, load/2, is_loaded/1, update/2, update_call/2, update_reply/3]).

%% A failed search for a worker with other code is not repeated within this time.
-define(RELOCATE_MS, 1000).

%% @doc Prepares a server at its start. A server with resume/2 may have work to continue, and loads
%% its state at once. Others only read their options.
-spec start(Creator :: quorate_server_callback:context(), #server{}) -> #server{}.
start(Creator, #server{id = Id, arguments = Arguments} = Server) ->
    Module = quorate_server_finder:find(Id, Arguments),
    case erlang:function_exported(Module, resume, 2) of
        true ->
            {_, Loaded} = load(Creator, Server),
            case was_deleted(Server, Loaded) of
                true -> read_options(Module, Server);
                false -> Loaded
            end;
        false ->
            read_options(Module, Server)
    end.

%% @doc After `ok' the server has a state for the present code. An open batch is committed before a
%% load, since its state belongs to the code that made it.
-spec load(quorate_server_callback:context(), #server{}) ->
          {ok | {error | retry, quorate_server:reason()}, #server{}}.
load(Meta, #server{code = Code, data = #data{state = State}, batch = Batch} = Server) ->
    case {Meta, Server} of
        {#{module := Called}, #server{module = Own}} when Called =/= Own ->
            ok = quorate_server_warnings:of_called_module(Called, Own);
        _ ->
            ok
    end,
    case State =/= unloaded andalso quorate_server_reload:is_current(Code) of
        true -> {ok, Server};
        false when Batch =:= none -> load_new(Meta, unload(Server));
        false -> load_new(Meta, unload(element(2, quorate_server_actions:commit(Server))))
    end.

-spec is_loaded(#server{}) -> boolean().
is_loaded(#server{code = Code, data = #data{state = State}}) ->
    State =/= unloaded andalso quorate_server_reload:is_current(Code).

%% @doc Brings the structs in a saved term up to date, as those of the state.
-spec update(term(), #server{}) -> term().
update(Term, #server{module = Module} = Server) ->
    quorate_server_structs:update(renames(Module, Server), Term).

%% @doc As {@link update/2} for the function of a job, whose module follows a rename too.
-spec update_call({module(), atom(), [term()]}, #server{}) -> {module(), atom(), [term()]}.
update_call({Called, Function, Args}, #server{module = Module} = Server) ->
    Renames = renames(Module, Server),
    {quorate_server_structs:module(Renames, Called), Function,
     quorate_server_structs:update(Renames, Args)}.

%% @doc As {@link update/2} for the kept reply of a request id, which is given without a load.
-spec update_reply(term(), quorate_server_callback:context(), #server{}) -> term().
update_reply(Reply, Meta, Server) ->
    case quorate_server_structs:modules(Reply, infinity) of
        [] -> Reply;
        _ -> quorate_server_structs:update(renames(find(Meta, Server), Server), Reply)
    end.

%% Internals

%% The caller's module is a hint, in case the stored module was renamed.
find(Meta, #server{id = Id, arguments = Arguments}) ->
    quorate_server_finder:find(Id, Arguments, maps:values(maps:with([module], Meta))).

%% A deleted server starts again after a crash, for its last messages or its request ids. Its
%% resume/2 must not bring it back. A server that was never deleted, and whose resume/2 gives it a
%% state, has had that state since its first write.
was_deleted(#server{data = #data{store = Store, requests = Requests}} = Before, Loaded) ->
    not quorate_server_batch:has_state(Before) andalso quorate_server_batch:has_state(Loaded)
        andalso not (quorate_outbox:is_empty(quorate_server_value:outbox(Store))
                     andalso quorate_server_requests:is_empty(Requests)).

%% A failure is left to the first load, which has a caller to tell.
read_options(Module, #server{data = #data{store = Store}} = Server) ->
    Read = fun() -> quorate_server_options:read(Module) end,
    case quorate_server_callback:run(options, #{}, Read) of
        {ok, {ok, Options}} ->
            quorate_server_batch:note_store(quorate_server_value:project(Options, Store),
                                            Server#server{options = Options});
        _ ->
            Server
    end.

unload(Server) -> quorate_server_batch:note_state(unloaded, Server).

%% The module with its former names, which saved structs and jobs may still contain.
renames(Module, #server{id = Id, arguments = Arguments}) ->
    {Module, quorate_server_finder:former(Id, Arguments)}.

source(#server{data = #data{store = Store}}) ->
    case quorate_server_value:is_empty(Store) of
        true -> init;
        false -> load
    end.

load_new(Meta, Server) ->
    What = source(Server),
    ok = note_loading(What, true),
    {Outcome, _} = Result =
        case quorate_server_actions:run(What, Meta, fun() -> read(Meta, Server) end, Server) of
            {{ok, {ok, Loaded}}, Next} -> resume(Meta, adopt(Loaded, Next));
            %% The code asks for isolation, and the sandbox is about to restart with it.
            {{ok, {error, not_isolated}}, Next} -> {{retry, busy}, Next};
            {{ok, {error, Reason}}, Next} -> refused(Reason, Next);
            {Error, Next} -> failed(Error, Next)
        end,
    ok = note_loading(What, false),
    ok = quorate_server_health:loaded(What, Outcome, Server#server.id),
    Result.

note_loading(load, IsLoading) -> (quorate_host:worker()):note_loading(IsLoading);
note_loading(init, _) -> ok.

%% Takes the digest of the module's code first, so that a change during the load is noticed.
read(Meta, #server{id = Id, arguments = Arguments} = Server) ->
    Module = find(Meta, Server),
    Digest = quorate_server_reload:digest(Module),
    case quorate_server_options:read(Module) of
        {ok, Options} ->
            case (quorate_host:worker()):may_run(Id, Arguments, Module, Options) of
                true -> read_state(Module, Digest, Options, Server);
                false -> {error, not_isolated}
            end;
        {error, Reason} ->
            {error, Reason}
    end.

read_state(Module, Digest, #{vsn := Vsn} = Options, Server) ->
    #server{arguments = #{key := Key}, data = #data{store = Before}} = Server,
    case quorate_server_value:load(Module, Key, Vsn, renames(Module, Server), Before) of
        {ok, State, Store} ->
            Code = quorate_server_reload:new(Module, Digest, Options, State),
            {ok, {Module, Code, Options, State, Store}};
        {error, Reason} ->
            {error, Reason}
    end.

%% Installs what was loaded, and has the sandbox's stored module and options follow the code. The
%% server keeps the arguments that its sandbox is being changed to, so the next load changes the
%% sandbox only if the code has changed again.
adopt({Module, Code, Options, State, Store}, #server{id = Id, arguments = Before} = Server) ->
    Renamed = quorate_server_options:rename(Module, Before),
    Arguments = quorate_server_options:arguments(Renamed, Options),
    ok = case Arguments of
             Before -> ok;
             _ -> (quorate_host:worker()):follow(Id, Before, Module, Options)
         end,
    ok = quorate_server_warnings:of_module(Module, Options),
    _ = put('$process_label', {Module, map_get(key, Arguments)}),
    _ = put(?IDENTITY, {Module, map_get(key, Arguments)}),
    Adopted = Server#server{module = Module, code = Code, options = Options, arguments = Arguments},
    quorate_server_batch:note_store(quorate_server_value:configure(Options, Store),
                                    quorate_server_batch:note_state({loaded, State}, Adopted)).

%% Runs resume/2. If the module got another `vsn' during the load, the load begins again.
resume(Meta, #server{module = Module, code = Code, data = #data{state = {_, State}}} = Before) ->
    #server{id = Id, epoch = Epoch, arguments = #{key := Key}} = Before,
    Context = #{key => Key, id => Id, epoch => Epoch},
    Resume = fun() ->
        Checked = quorate_server_callback:result(Module, resume, Module:resume(State, Context)),
        quorate_server_jobs:keep_existing(quorate_server_outbox:prepare(Module, Checked))
    end,
    {Result, Server} = case erlang:function_exported(Module, resume, 2)
                           andalso not is_map_key(skips_resume, Meta) of
                           true -> quorate_server_actions:run(resume, Meta, Resume, Before);
                           false -> {none, Before}
                       end,
    case quorate_server_reload:is_same_vsn(Code) of
        true -> resumed(Result, Meta, Server);
        false -> load_new(Meta, unload(Server))
    end.

resumed(none, _, Server) ->
    {ok, Server};
resumed({ok, {none, Next, Actions}}, Meta, Server) ->
    %% `Now' lacks the actions that would replace a due timer: that timer has to fire first.
    {Now, Resumed} = quorate_server_timers:resumed(Actions, Server),
    {ok, quorate_server_actions:carry_out({none, Next, Now}, Meta, Resumed)};
resumed(Error, _, Server) ->
    failed(Error, unload(Server)).

%% A failed write or a full outbox says nothing about the code.
failed({error, {exception, _, _, _} = Reason}, Server) -> relocate(Reason, Server);
failed(Error, Server) -> {Error, Server}.

%% Counts the failure against an open deployment, and logs it, as is done for an exception.
refused(Reason, #server{id = Id, module = Module, relocation = Last} = Before) ->
    ok = (quorate_host:worker()):count_failure(case Reason of
                                               {no_code, _} -> no_code;
                                               _ -> failed_calls
                                           end),
    {_, #server{relocation = Relocation}} = Result = relocate(Reason, Before),
    case {Relocation, Reason} of
        {Last, _} -> ok;
        {{_, true}, {newer_state, _, _}} -> ok;
        {{_, true}, {no_code, _}} -> ok;
        _ -> logger:error("quorate: server ~ts can't load its state, which stays as it is: ~0tp~ts",
                          [quorate_log:text(Id), quorate_redact:term(Reason),
                           remedy(Module, Reason)])
    end,
    Result.

%% After a failed load, looks for a worker with the right code. The field `relocation' has the time
%% and the result of the last search.
relocate(Reason, #server{id = Id, module = Module, relocation = Last} = Server) ->
    ok = quorate_server_health:not_started(source(Server), Reason, Id),
    Now = quorate_deadline:now_ms(),
    {_, IsMoving} = Relocation =
        case {needed_vsn(Reason, Server), Last} of
            {_, {At, _}} when Now - At < ?RELOCATE_MS -> Last;
            {Vsn, _} when is_integer(Vsn) ->
                {Now, (quorate_host:worker()):relocate(Id, Module, Vsn)};
            _ -> {Now, false}
        end,
    {{case IsMoving of true -> retry; false -> error end, Reason},
     Server#server{relocation = Relocation}}.

needed_vsn({newer_state, Vsn, _}, _) -> Vsn;
needed_vsn({no_code, _}, _) -> 0;
needed_vsn(_, #server{data = #data{store = Store}} = Server) ->
    case source(Server) of
        load -> quorate_server_value:vsn(Store);
        init -> none
    end.

remedy(Module, {badarg, What}) ->
    case quorate_server_option_help:explain(quorate_wording:syntax(Module), What) of
        {ok, Text} -> ["; ", Text];
        none -> ""
    end;
remedy(_, {older_state, _, _}) -> "; define load/2 for the saved vsn";
remedy(_, {newer_state, _, _}) -> "; deploy code whose vsn is at least that of the state";
remedy(_, _) -> "".
