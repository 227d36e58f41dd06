%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Finds and reports the state that a sandbox loses although its checkpoints succeed.
%% The member makes the note `checkpoints_lose_state' of it.
-module(quorate_checkpoint_losses).

-export([find/1, log/3, report/2]).

-export_type([cause/0, loss/0]).

-type cause() :: no_context | servers | table.
-type loss() :: {cause(), Path :: [term()]}.

%% @doc Returns what the servers of a tree have besides their states. Sends them no message.
-spec find(quorate_checkpoint:tree()) -> [loss()].
find(Tree) -> find(Tree, maps:from_keys(quorate_checkpoint:servers(Tree), true)).

-spec log(quorate:id(), quorate:epoch(), loss()) -> ok.
log(Id, Epoch, {Cause, Path}) ->
    Where = case Path of
                [] -> "";
                _ -> io_lib:format(" (child ~0tP)", [quorate_redact:term(Path), 20])
            end,
    logger:warning("quorate: sandbox ~ts, epoch ~b, loses state despite its checkpoints: ~ts~ts; "
                   "use the option tree: true", [quorate_log:text(Id), Epoch, text(Cause), Where]).

%% @doc Replaces the causes that health shows for a sandbox.
-spec report(quorate:id(), [cause()]) -> ok.
report(Id, []) ->
    quorate_server_findings:clear(Id, lossy);
report(Id, Causes) ->
    Text = iolist_to_binary(lists:join("; ", [text(Cause) || Cause <- Causes])),
    quorate_server_findings:report(Id, lossy, Text).

%% Internals

text(no_context) -> "context: false ignores the saved state";
text(servers) -> "linked servers outside the supervision tree aren't saved";
text(table) -> "the rows of an ETS table aren't saved".

find({server, Pid}, Saved) when node(Pid) =:= node() ->
    [{Cause, []} || {Cause, true} <- [{table, has_rows(Pid)},
                                      {servers, has_servers(links(Pid), Saved)}]];
find({_, Pid, Children}, Saved) ->
    Below = [{Cause, [Id | Path]} || {Id, Tree} <- Children, {Cause, Path} <- find(Tree, Saved)],
    case has_rows(Pid) of
        true -> [{table, []} | Below];
        false -> Below
    end;
find(_, _) ->
    [].

has_rows(Pid) ->
    lists:any(fun(Table) -> not lists:member(ets:info(Table, size), [0, undefined]) end,
              quorate_table_index:owned(Pid))
        andalso role(Pid) =/= rebuilt.

%% A supervisor has no state of its own, so only its children count.
has_servers([], _) ->
    false;
has_servers([Pid | Rest], Seen) when is_map_key(Pid, Seen) ->
    has_servers(Rest, Seen);
has_servers([Pid | Rest], Seen) ->
    Role = case process_info(Pid, group_leader) =:= {group_leader, group_leader()} of
               true -> role(Pid);
               false -> outside
           end,
    case Role of
        supervisor -> has_servers(links(Pid) ++ Rest, Seen#{Pid => true});
        worker -> quorate_process_kind:is_behaviour_now(Pid) orelse has_servers(Rest, Seen);
        _ -> has_servers(Rest, Seen)
    end.

%% A Registry fills again as its processes start, and so do Quorate's own processes.
role(Pid) ->
    case proc_lib:translate_initial_call(Pid) of
        {supervisor, 'Elixir.Registry.Supervisor', _} -> rebuilt;
        {'Elixir.Registry.Partition', _, _} -> rebuilt;
        {Module, _, _} when Module =:= quorate_sandbox; Module =:= quorate_chain_writer -> rebuilt;
        {supervisor, _, _} -> supervisor;
        _ -> worker
    end.

links(Pid) ->
    case process_info(Pid, links) of
        {_, Links} -> [Link || Link <- Links, is_pid(Link), node(Link) =:= node()];
        undefined -> []
    end.
