%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Reads the outbox of a server from its stored value, in the calling process, and wakes no
%% server. It serves operators who list work, the deletion of a sandbox, and receivers that ask
%% whether a sender still has a message.
%%
%% A running server saves the removal of finished work only with its next write. So it is asked to
%% save first.
-module(quorate_outbox_client).

-export([request/2, read/1, read_saved/1, counts/1, log_deleted/2, is_removed/3, knows/2]).
-export([jobs/1, describe_job/3, options_changed/3, open/3, has_overdue_timers/1]).

-define(READ_MS, 5000).
-define(SAVE_MS, 1000).
%% A deletion waits this long for the stored counts, and for a server that may hang.
-define(COUNT_MS, 2000).
-define(LAST_SAVE_MS, 250).

%% @doc Returns the message for a server. It has the form of a call, with a reserved request id.
-spec request(Operation :: term(), Meta :: map()) -> term().
request(Operation, Meta) -> {'$quorate_server', {call, Operation}, Meta#{id => {'$outbox', 0}}}.

%% @doc Lists the work of a server, the oldest first, with the version of its stored value.
-spec read(quorate:id()) ->
          {ok, [quorate_server:work()], quorate:version() | undefined} | {error, quorate:reason()}.
read(Id) -> read_after(fun() -> save(Id, ?SAVE_MS) =:= {ok, ok} end, Id).

%% @doc As {@link read/1} without asking the server, so it may list work that has just finished.
-spec read_saved(quorate:id()) ->
          {ok, [quorate_server:work()], quorate:version() | undefined} | {error, quorate:reason()}.
read_saved(Id) -> read_after(fun() -> false end, Id).

read_after(Save, Id) ->
    case read(Id, none) of
        {ok, [_ | _], _} ->
            case Save() of
                true -> read(Id, none);
                false -> read_as_next_owner(Id)
            end;
        Other ->
            Other
    end.

%% After a restore the work counts as held, although no owner has saved that yet.
read_as_next_owner(Id) ->
    case quorate_chain_store:read(Id, 0, ?READ_MS) of
        {ok, _, Options} -> read(Id, quorate_chain_store:restore_in(Options));
        {error, not_found} -> {ok, [], undefined};
        {error, Reason} -> {error, Reason}
    end.

%% @doc Returns the saved jobs of a server as its next owner would find them, and the function that
%% makes terms of their binaries.
-spec jobs(quorate:id()) ->
          {ok, {[{quorate_outbox:key(), quorate_outbox:item()}], fun((binary()) -> term()) | none}}
        | {error, quorate:reason()}.
jobs(Id) ->
    case jobs(Id, none) of
        {ok, {[_ | _], _}} = Saved ->
            case quorate_chain_store:read(Id, 0, ?READ_MS) of
                {ok, _, #{restored := Restore}} -> jobs(Id, Restore);
                {error, Reason} when Reason =/= not_found -> {error, Reason};
                _ -> Saved
            end;
        Other ->
            Other
    end.

%% @doc Returns one of these jobs as {@link read/1} lists it.
-spec describe_job(quorate:id(), {quorate_outbox:key(), quorate_outbox:item()},
                   fun((binary()) -> term())) -> quorate_server:work().
describe_job(Id, {Key, Job}, Decode) ->
    [{_, Row}] = rows(Id, Key, Job, Decode),
    Now = quorate_server_table:now(),
    maps:merge(maps:merge(progress(Now, Job), quorate_outbox:describe_wait(Now, Job, Decode)), Row).

%% @doc A server that was running while its database went back knows which of its work is done. So
%% it saves its value with the new mark, and its next owner holds nothing.
-spec options_changed(pid() | undefined, Before :: map(), Options :: map()) -> ok.
options_changed(_, #{restored := Same}, #{restored := Same}) ->
    ok;
options_changed(Pid, _, #{restored := {database, _} = Restore}) when is_pid(Pid) ->
    _ = spawn(fun() -> ask(Pid, {outlived, Restore}, ?READ_MS) end),
    ok;
options_changed(_, _, _) ->
    ok.

%% @doc Returns whether a server has yet to handle a saved timer whose work will be held
%% (quorate_server_overdue).
-spec has_overdue_timers(quorate:id()) -> {ok, boolean()} | {error, quorate:reason()}.
has_overdue_timers(Id) ->
    case quorate_chain_store:read(Id, 0, ?READ_MS) of
        {ok, _, #{timers_held := Cutoff}} ->
            case quorate_history_client:timers(Id, #{timeout => ?READ_MS}) of
                {ok, Timers} ->
                    any_overdue(Id, Cutoff, [Timer || #{key := Key} = Timer <- Timers,
                                                      Key =/= '$outbox', Key =/= '$delete_after']);
                {error, Reason} ->
                    {error, Reason}
            end;
        {ok, _, _} -> {ok, false};
        {error, Reason} -> {error, Reason}
    end.

%% @doc Counts the work of a sandbox that is about to be deleted.
-spec counts(term()) -> quorate_outbox:counts() | none | {unknown, quorate:reason()}.
counts(Id) ->
    %% The id of every server has a slash.
    case is_binary(Id) andalso binary:match(Id, <<"/">>) =/= nomatch of
        true -> current_counts(Id);
        false -> none
    end.

-spec log_deleted(term(), quorate_outbox:counts() | none | {unknown, quorate:reason()}) -> ok.
log_deleted(_, none) ->
    ok;
log_deleted(Id, {unknown, Reason}) ->
    logger:warning("quorate: ~ts is deleted, but its state could not be read first (~0tp); if it "
                   "was a server with unfinished jobs or messages, they are dropped",
                   [quorate_log:text(Id), Reason]);
log_deleted(Id, Counts) ->
    logger:warning("quorate: server ~ts is deleted with unfinished work: ~0tp",
                   [quorate_log:text(Id), Counts]).

%% @doc Returns whether a sender has certainly removed its messages to a receiver, up to a number.
%% The value of a running sender doesn't prove that: a restart may supersede its last write.
-spec is_removed(quorate_outbox:sender(), Receiver :: quorate:id(), quorate_outbox:serial()) ->
          boolean().
is_removed({Id, Stream}, Receiver, Number) ->
    Key = {send, Receiver, Stream},
    case quorate_client:sandbox(Id, #{}) of
        {ok, #{status := Status, pid := Pid}} = Row when Status =:= running; Status =:= sleeping ->
            Look = fun(none, _) -> none;
                      (Outbox, _) -> quorate_outbox:has_message(Key, Number, Outbox)
                   end,
            case {with_outbox(Id, none, Look), Status} of
                {{ok, none, _}, _} -> true;
                {{ok, _, _}, running} -> ask(Pid, {has, Key, Number}, ?SAVE_MS) =:= {ok, false};
                {{ok, false, _}, sleeping} -> quorate_client:sandbox(Id, #{}) =:= Row;
                _ -> false
            end;
        Other ->
            Other =:= {error, not_found}
    end.

%% @doc Returns whether a receiver has a position or a ticket for a sender. Only a running server
%% has tickets.
-spec knows(Receiver :: quorate:id(), quorate_outbox:sender()) -> {ok, boolean()} | {error, term()}.
knows(Id, Sender) ->
    case quorate_client:sandbox(Id, #{}) of
        {ok, #{status := running, pid := Pid}} when is_pid(Pid) ->
            ask_if_server(Id, Pid, {knows, Sender});
        {ok, #{status := sleeping}} = Row ->
            Look = fun(none, _) -> false;
                      (#{senders := Senders}, _) -> is_map_key(Sender, Senders)
                   end,
            case {with_outbox(Id, none, Look), quorate_client:sandbox(Id, #{})} of
                {{ok, IsKnown, _}, Row} -> {ok, IsKnown};
                _ -> {error, busy}
            end;
        {ok, _} -> {error, busy};
        {error, not_found} -> {ok, false};
        {error, Reason} -> {error, Reason}
    end.

%% @doc Returns the outbox in the fields of a stored value as an owner would find it, and the
%% function that makes terms of its binaries. May raise for an isolated server.
-spec open(map(), quorate:epoch(), quorate_outbox:restore() | unknown) ->
          {quorate_outbox:outbox() | none, fun((binary()) -> term())}.
open(Stored, Epoch, Restore) ->
    Fields = quorate_outbox_return:decode(fun opened/1, Stored),
    Decode = case Fields of
                 Stored -> fun quorate_etf:decode/1;
                 _ -> fun quorate_untrusted:mark/1
             end,
    {quorate_outbox_return:open(Fields, Epoch, Restore, quorate_server_table:now()), Decode}.

%% Internals

%% A timer that has failed has a later time, so only the outbox knows that it was overdue.
any_overdue(Id, Cutoff, Timers) ->
    IsDue = lists:any(fun(#{at := At}) -> At =< Cutoff end, Timers),
    HasFailed = lists:any(fun(#{failures := Count}) -> Count > 0 end, Timers),
    case HasFailed andalso not IsDue of
        true -> has_overdue_names(Id);
        false -> {ok, IsDue}
    end.

has_overdue_names(Id) ->
    HasNames = fun(#{timers := Names}, _) -> Names =/= #{};
                  (_, _) -> false
               end,
    case with_outbox(Id, none, HasNames) of
        {ok, IsOverdue, _} -> {ok, IsOverdue};
        {error, Reason} -> {error, Reason}
    end.

%% The id is from an isolated server. The request could crash a sandbox that is no server.
ask_if_server(Id, Pid, Operation) ->
    try quorate_remote:erpc(node(Pid), quorate_server_table, process, [Id], ?READ_MS) of
        Pid ->
            case ask(Pid, Operation, ?READ_MS) of
                {ok, Answer} when is_boolean(Answer) -> {ok, Answer};
                _ -> {error, busy}
            end;
        _ ->
            {error, busy}
    catch
        error:_ -> {error, busy}
    end.

save(Id, Ms) ->
    case quorate_client:sandbox(Id, #{timeout => Ms}) of
        {ok, #{status := running, pid := Pid}} -> ask(Pid, save, Ms);
        _ -> not_running
    end.

ask(Pid, Operation, Ms) ->
    try quorate_remote:call(Pid, request(Operation, #{}), Ms)
    catch exit:_ -> not_running
    end.

current_counts(Id) ->
    case saved_counts(Id) of
        #{} = Counts ->
            case save(Id, ?LAST_SAVE_MS) of
                {ok, ok} -> saved_counts(Id);
                _ -> Counts
            end;
        Other ->
            Other
    end.

saved_counts(Id) ->
    case quorate_history_client:timers(Id, #{timeout => ?COUNT_MS}) of
        {ok, Timers} ->
            counts_in(Timers);
        {error, Reason} when Reason =:= not_found; Reason =:= unsupported; is_tuple(Reason) ->
            none;
        {error, Reason} ->
            {unknown, Reason}
    end.

counts_in([#{key := '$outbox',
             message := #{jobs := Jobs, messages := Messages, projections := Marks} = Counts} | _])
  when {Jobs, Messages, Marks} =/= {0, 0, 0} ->
    Counts;
counts_in([_ | Timers]) ->
    counts_in(Timers);
counts_in([]) ->
    none.

read(Id, Restore) ->
    with_outbox(Id, Restore, fun(Outbox, Decode) ->
        Now = quorate_server_table:now(),
        Rows = [{Number, maps:merge(maps:merge(progress(Now, Item), Wait), Row)}
                || {Key, Item} <- quorate_outbox:items(Outbox),
                   Wait <- [quorate_outbox:describe_wait(Now, Item, Decode)],
                   {Number, Row} <- rows(Id, Key, Item, Decode)],
        [Row || {_, Row} <- lists:keysort(1, Rows)]
    end).

jobs(Id, Restore) ->
    Take = fun(Outbox, Decode) ->
        {[checked(Job) || {{job, _}, _} = Job <- quorate_outbox:items(Outbox)], Decode}
    end,
    case with_outbox(Id, Restore, Take) of
        {ok, Jobs, _} -> {ok, Jobs};
        {error, Reason} -> {error, Reason}
    end.

%% The steps of a finished job are only for its callback.
checked({Key, #{result := _, steps := _} = Job}) ->
    checked({Key, maps:remove(steps, Job)});
checked({_, #{since := Since, attempts := Attempts, failures := Failures}} = Job)
  when is_integer(Since), is_integer(Attempts), is_integer(Failures) ->
    Job.

%% An isolated server runs untrusted code, which can store any term as its outbox.
with_outbox(Id, Restore, Fun) ->
    case quorate_client:recover_state(Id, ?READ_MS) of
        {ok, {quorate_server, 1, #{} = Stored}, {Epoch, _} = Version} ->
            try
                {Outbox, Decode} = open(Stored, Epoch, Restore),
                {ok, Fun(Outbox, Decode), Version}
            catch
                error:_ -> {error, corrupt}
            end;
        {ok, _, Version} -> {ok, Fun(none, none), Version};
        {error, not_found} -> {ok, Fun(none, none), undefined};
        {error, Reason} -> {error, Reason}
    end.

%% Decoding an untrusted term creates no atoms. If it fails, this node may just not have loaded the
%% modules that contain the atoms of an outbox yet.
opened(Part) ->
    case quorate_untrusted:open(Part) of
        {ok, Outbox} ->
            Outbox;
        {error, _} ->
            ok = quorate_untrusted:learn_atoms([?MODULE]),
            {ok, Outbox} = quorate_untrusted:open(Part),
            Outbox
    end.

%% A projection that waits for its turn is stored as due, or as paused while its server sleeps.
progress(Now, #{at := At, queued_at := _} = Item)
  when At =:= queued; At =/= held, not is_map_key(call, Item) ->
    Row = maps:merge((maps:with([since, failures, reason, queued_at], Item))#{status => queued},
                     quorate_queued_job:describe(Now, Item)),
    case Item of
        #{obstacle := Text} -> Row#{reason => Text};
        #{} -> Row
    end;
progress(Now, Item) ->
    case quorate_outbox:status(Now, Item) of
        waiting -> (maps:with([since, failures, reason, at], Item))#{status => waiting};
        Status -> (maps:with([since, failures, reason], Item))#{status => Status}
    end.

rows(Id, {job, _} = Key, #{number := Number, call := Call, attempts := Attempts} = Job, Decode) ->
    Name = quorate_outbox:job_name({Key, Job}),
    Row = #{kind => job, name => Decode(Name), id => quorate_outbox:job_id(Id, Job),
            call => Decode(Call), attempts => Attempts},
    case Job of
        #{limit := {Limit, Tenant}} -> [{Number, Row#{limit => Limit, tenant => Tenant}}];
        #{} -> [{Number, Row}]
    end;
rows(_, {send, _, _}, #{to := To} = Queue, Decode) ->
    [{Number, #{kind => message, to => Decode(To), message => Decode(Message)}}
     || {Number, Message} <- quorate_outbox:messages(Queue)];
rows(_, project, #{number := Number}, _) ->
    [{Number, #{kind => projection}}].
