%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Lists the servers that may have unfinished work, without reading a state.
%%
%% A server with work sleeps with an alarm. So the members list the servers that neither run nor
%% sleep without one, and then the workers add those that have work while they run. A worker
%% remembers such a server for a minute after it has left, so none slips between the two answers.
%%
%% That holds only if each worker answers in time, under the lease that it had when the members
%% answered. Otherwise the page has all servers. A worker that isn't connected to this node isn't
%% asked, since that would join applications that only share their members.
-module(quorate_server_with_work).

-export([pages/3, of_worker/3]).

-define(ASK_MS, 1000).
-define(PAGE_MAX_MS, 30000).

-spec pages(Prefix :: binary(), After :: binary(), Limit :: pos_integer()) ->
          quorate_pagination:pages().
pages(Prefix, After, Limit) ->
    Read = fun(Options) ->
        case read(Prefix, Options) of
            {ok, Page} -> Page;
            error -> quorate_server_pages:read(Options, id)
        end
    end,
    quorate_pagination:new(Read, id, #{prefix => Prefix, 'after' => After, limit => Limit,
                                       consistency => linearizable}).

%% @doc Runs on a worker.
-spec of_worker(Prefix :: binary(), After :: binary(), Limit :: pos_integer()) ->
          {Lease :: non_neg_integer() | undefined, [quorate:id()]}.
of_worker(Prefix, After, Limit) ->
    Ids = quorate_server_findings:with_work(Prefix, After, Limit),
    {quorate_agent:lease(), Ids}.

%% Internals

read(Prefix, #{limit := Limit} = Options) ->
    Until = quorate_deadline:in(?PAGE_MAX_MS),
    Leases = leases(),
    Rows = quorate_client:sandboxes(Options#{with_alarm => true}),
    Answer = case is_list(Leases) andalso is_list(Rows) andalso leases() =:= Leases of
                 true -> ask(Leases, [Prefix, maps:get('after', Options, <<>>), Limit]);
                 false -> error
             end,
    case {Answer, quorate_deadline:left(Until)} of
        {{ok, Running}, Ms} when Ms > 0 -> {ok, merge([Id || #{id := Id} <- Rows], Running, Limit)};
        _ -> error
    end.

leases() ->
    case quorate:workers() of
        {error, _} -> error;
        Workers -> lists:sort([{Node, Id} || #{name := Node, lease := Id} <- Workers, Id > 0])
    end.

ask(Leases, Arguments) ->
    {Nodes, Ids} = lists:unzip(Leases),
    Found = case Nodes -- [node() | nodes(connected)] of
                [] ->
                    Answers = quorate_remote:multicall(Nodes, ?MODULE, of_worker, Arguments,
                                                       ?ASK_MS),
                    [Servers || {Id, {ok, {Id, Servers}}} <- lists:zip(Ids, Answers)];
                [_ | _] ->
                    []
            end,
    case length(Found) =:= length(Leases) of
        true -> {ok, lists:umerge(Found)};
        false -> error
    end.

%% The members' list is complete up to its last id, or to the end if it is empty.
merge([], Running, Limit) ->
    lists:sublist(Running, Limit);
merge(Listed, Running, Limit) ->
    Last = lists:last(Listed),
    Earlier = lists:takewhile(fun(Id) -> Id =< Last end, Running),
    {more, lists:sublist(lists:umerge(Listed, Earlier), Limit)}.
