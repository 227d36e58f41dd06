%% SPDX-License-Identifier: Apache-2.0
%% Servers that try to read a file, compiled into a directory of their worker, as a release would
%% have them. These functions run on that worker.
-module(ct_file_reader).

-export([install/3, uninstall/2, call/2, reads/2, restart/1, await_gone/1]).

-define(WAIT_MS, 60000).

install(Dir, Module, Options) ->
    Source = filename:join(Dir, atom_to_list(Module) ++ ".erl"),
    ok = filelib:ensure_dir(Source),
    ok = file:write_file(Source, io_lib:format(
        "-module(~p).~n"
        "-export([options/0, init/1, handle_call/3]).~n"
        "options() -> ~p.~n"
        "init(_) -> {ok, 0}.~n"
        "handle_call({read, F}, _, N) -> {reply, element(1, file:read_file(F)) =:= ok, N};~n"
        "handle_call(add, _, N) -> {reply, N + 1, N + 1};~n"
        "handle_call(delete, _, _) -> {delete, ok}.~n", [Module, Options])),
    {ok, Module} = compile:file(Source, [{outdir, Dir}]),
    true = code:add_pathz(Dir),
    _ = code:purge(Module),
    {module, Module} = code:load_file(Module),
    ok.

uninstall(Dir, Module) ->
    _ = code:purge(Module),
    true = code:delete(Module),
    _ = code:purge(Module),
    ok = file:delete(filename:join(Dir, atom_to_list(Module) ++ ".beam")).

%% A server restarts when its policy is stored. A request id would keep it from being removed.
call(Server, Request) ->
    quorate_ct:await({Server, Request}, fun() ->
        case quorate_server:call(Server, Request, ?WAIT_MS) of
            {ok, Reply} -> {true, Reply};
            {error, {ended, _}} -> false;
            {error, Reason} when Reason =:= no_quorum; Reason =:= unsupported -> false
        end
    end, ?WAIT_MS).

reads(Server, File) -> call(Server, {read, File}).

%% Its next call starts it with the present code.
restart(Server) ->
    Id = quorate_server:id(Server),
    true = quorate_ct:await({asleep, Id}, fun() ->
        case quorate:sandbox(Id) of
            {ok, #{status := sleeping}} -> true;
            _ -> _ = quorate:sleep(Id), false
        end
    end, ?WAIT_MS).

await_gone(Server) ->
    Id = quorate_server:id(Server),
    true = quorate_ct:await({gone, Id}, fun() -> quorate:sandbox(Id) =:= {error, not_found} end,
                            ?WAIT_MS).
