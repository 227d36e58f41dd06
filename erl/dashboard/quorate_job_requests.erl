%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The requests of quorate_job_console: checks what a person has typed, and calls the functions
%% of quorate_server. c_src/api/README.md describes them.
-module(quorate_job_requests).

-export([keys/1, read/2, is_action/1, run/2, explain/1]).
%% For other workers.
-export([known_here/1]).

-export_type([request/0]).

-type request() :: #{do := atom(), details := boolean(), atom() => term()}.
-type error() :: {error, {Kind :: atom(), Message :: binary()}}.

-define(FILTERS, [status, name, function, error, id, older_than, newer_than]).
-define(KEYS, [do, servers, kind, 'after', prefix, after_id, limit, details, run, worker, action_id
               | ?FILTERS]).
-define(SEARCHES, [list, summary, statuses, count, count_retry, gave_up, not_loading, list_work,
                   timeline, failure]).
-define(ACTIONS, [retry, fail, discard, release_work, discard_work, erase]).
-define(STATUSES, [failed, failing, waiting, awaiting, queued, running, held, finished]).
%% Keeps an answer below the 1 MiB that members take.
-define(ROWS_MAX, 100).
-define(FAILURE_MAX, 2000).
-define(ASK_MS, 1000).
%% Most statuses have no index, so their counts may be those of the first servers only.
-define(COUNT_MS, 300).

%% @doc Converts the names of parameters to atoms.
-spec keys(#{binary() => Value}) -> {ok, #{atom() => Value}} | error().
keys(Params) ->
    try {ok, atom_keys(maps:to_list(Params))}
    catch throw:{error, _} = Error -> Error
    end.

%% @doc Checks a request, and throws an error(). `http' is the query of a member's HTTP API.
-spec read(http | read | change, term()) -> request().
read(http, Query) when is_binary(Query) ->
    case quorate_job_params:decode(Query, plus) of
        {ok, Params} -> read(read, (atom_keys(maps:to_list(Params)))#{details => false});
        {error, _} = Error -> throw(Error)
    end;
read(Right, #{} = Given) ->
    Known = case Right of
                change -> [stop | ?ACTIONS];
                _ -> ?SEARCHES
            end,
    %% A filter that is ignored would select more jobs.
    case maps:keys(Given) -- ?KEYS of
        [] -> ok;
        [Key | _] -> refuse({"unknown parameter ~ts", [{key, Key}]})
    end,
    Request = maps:map(fun value/2, maps:filter(fun(_, Value) -> Value =/= <<>> end, Given)),
    case word("request", maps:get(do, Request, <<"list">>), Known) of
        stop when not is_map_key(run, Request) -> refuse({"stop needs a run", []});
        Do ->
            ok = check_narrow(Do, Given),
            maps:merge(#{details => false, servers => [all]}, Request#{do => Do})
    end;
read(_, _) ->
    refuse({"the request must be a map", []}).

-spec is_action(request()) -> boolean().
is_action(#{do := Do}) -> lists:member(Do, ?ACTIONS).

%% @doc Carries out a request. A count or an action reports its progress about once a second.
-spec run(request(), fun((map()) -> ok)) -> {ok, map()} | error().
run(#{servers := Servers} = Request, Report) ->
    try
        {ok, run(Request#{servers := existing(Servers)},
                 maps:with(['after', action_id | ?FILTERS], Request), Report)}
    catch
        throw:{error, _} = Error -> Error
    end.

%% @doc Puts an error of the cluster or of quorate_server into words.
-spec explain(term()) -> error().
explain(forbidden) ->
    {error, {forbidden, <<"the role of this node doesn't allow it">>}};
explain({badarg, status}) ->
    {error, {badarg, <<"running and held jobs can't be changed here, and finished jobs can only be "
                       "retried; release_work and discard_work are for held jobs">>}};
explain({badarg, work_filter}) ->
    {error, {badarg, <<"work is selected by a kind and one status: held, waiting, or, except for a "
                       "release, queued">>}};
explain({badarg, Key}) when Key =:= job_name; Key =:= older_than; Key =:= action_id ->
    {ok, Text} = quorate_server_option_help:explain(erlang, Key),
    {error, {badarg, Text}};
explain({badarg, {unknown_option, action_id}}) ->
    {error, {badarg, <<"only an action and its count take action_id">>}};
explain({badarg, no_history}) ->
    {error, {badarg, <<"this server keeps no history; give its module the option timeline">>}};
explain({badarg, server}) ->
    {error, {badarg, <<"a timeline needs the id of one server, such as Shop.Order/17">>}};
explain(unsupported) ->
    {error, {unavailable, <<"the cluster answers unsupported; finish its upgrade">>}};
explain({badarg, Key}) when is_atom(Key) ->
    {error, {badarg, <<"the value of ", (atom_to_binary(Key))/binary, " is invalid">>}};
explain(Reason) ->
    {error, {unavailable, <<"the cluster answers ", (quorate_reason:kind(Reason))/binary,
                            "; see the health findings">>}}.

%% @doc Returns the first rows of what only this node knows.
-spec known_here(request()) -> [map()] | [{quorate:id(), Reason :: binary()}].
known_here(#{do := gave_up, servers := Servers, details := HasDetails}) ->
    Jobs = [Job || #{server := Id} = Job <- quorate_server_gave_up:list(), selects(Servers, Id)],
    [quorate_job_rows:job(Job, HasDetails) || Job <- lists:sublist(Jobs, ?ROWS_MAX)];
known_here(#{do := not_loading} = Request) ->
    Prefix = maps:get(prefix, Request, <<>>),
    After = maps:get(after_id, Request, <<>>),
    lists:sublist([Row || {Id, _} = Row <- quorate_server_findings:list(load), Id > After,
                          binary:longest_common_prefix([Id, Prefix]) =:= byte_size(Prefix)],
                  ?ROWS_MAX).

%% Internals: reading

-spec refuse(quorate_wording:text()) -> no_return().
refuse(Text) -> throw({error, {badarg, quorate_wording:say(erlang, Text)}}).

%% An action, and its count, would select more jobs than were meant if they ignored a parameter.
check_narrow(Do, Given) ->
    Check = fun(Key, _) when Key =:= limit; Key =:= prefix; Key =:= after_id ->
                    refuse({"~ts doesn't take ~ts", [{value, Do}, {value, Key}]});
               (Key, <<>>) ->
                    refuse({"~ts is empty; give a value, or leave it out", [{value, Key}]});
               (_, _) ->
                    ok
            end,
    case lists:member(Do, [count, count_retry | ?ACTIONS]) of
        true -> maps:foreach(Check, Given);
        false -> ok
    end.

atom_keys(Pairs) ->
    maps:from_list([{word("parameter", Name, ?KEYS), Value} || {Name, Value} <- Pairs]).

word(What, Text, Known) ->
    case [Word || Word <- Known, atom_to_binary(Word) =:= Text] of
        [Word] -> Word;
        [] -> refuse({"unknown " ++ What ++ " ~ts; ~ts",
                      [{key, Text}, quorate_wording:suggestion(Text, Known)]})
    end.

value(details, IsWanted) ->
    IsWanted =:= true;
value(Key, Given) when Key =:= name; Key =:= error ->
    {'$typed', readings(Key, Given)};
value(servers, Given) ->
    lists:map(fun servers/1, readings(servers, Given));
value(Key, Text) when not is_binary(Text) ->
    refuse({"~ts must be text, not ~ts", [{value, Key}, {value, Text}]});
value(kind, Text) ->
    word("kind", Text, [job, message, projection]);
value(status, Text) ->
    Lower = unicode:characters_to_binary(string:lowercase(binary_to_list(Text))),
    [word("status", string:trim(Each), ?STATUSES)
     || Each <- binary:split(Lower, <<",">>, [global])];
value(Key, Text) when Key =:= older_than; Key =:= newer_than; Key =:= limit ->
    try binary_to_integer(Text) of
        Number when Number > 0 -> Number;
        _ -> refuse({"~ts must be positive", [{value, Key}]})
    catch
        error:badarg -> refuse({"~ts must be a number, not ~ts", [{value, Key}, {key, Text}]})
    end;
value('after', Text) ->
    try binary:decode_hex(Text)
    catch error:badarg -> refuse({"after must be the value of next in an earlier answer", []})
    end;
value(_, Text) ->
    Text.

%% See quorate_job_params.
readings(Key, Given) ->
    Texts = case Given of _ when length(Given) > 1 -> Given; _ -> [Given] end,
    case lists:all(fun erlang:is_binary/1, Texts) of
        true -> Texts;
        false -> refuse({"~ts must be text, not ~ts", [{value, Key}, {value, Given}]})
    end.

servers(<<"Elixir.", Name/binary>>) -> servers(Name);
servers(<<"all">>) -> all;
servers(Text) ->
    case binary:split(Text, <<"/">>) of
        [Name] -> {name, Name};
        [_, <<>>] -> refuse({"the key in ~ts is empty; for the whole module, leave out the slash",
                             [{key, Text}]});
        [_, _] -> Text
    end.

%% Internals: running

found({ok, Value}) -> Value;
found({error, Reason}) -> throw(explain(Reason)).

%% Returns the first reading that has a server. A misspelled module must not look like a module
%% without jobs.
existing([First | _] = Readings) ->
    case {lists:search(fun exists/1, Readings), First} of
        {{value, Servers}, _} -> Servers;
        {false, {name, Name}} -> refuse({"no server has the module ~ts", [{key, Name}]});
        {false, Id} -> refuse({"no server has the id ~ts", [{key, Id}]})
    end.

exists(all) -> true;
exists({name, Name}) -> quorate:sandboxes(#{prefix => <<Name/binary, "/">>, limit => 1}) =/= [];
exists(Id) -> quorate_client:sandbox(Id, #{}) =/= {error, not_found}.

run(#{do := Do} = Request, _, Report)
  when Do =:= list_work; Do =:= release_work; Do =:= discard_work ->
    found(quorate_work_requests:run(Request, Report));
run(#{do := Do, kind := _}, _, _) ->
    refuse({"~ts doesn't take ~ts", [{value, Do}, {value, kind}]});
run(#{do := erase, servers := <<Id/binary>>}, _, _) ->
    found(quorate_server_work:erase(Id));
run(#{do := erase}, _, _) ->
    refuse({"erase needs the id of one server", []});
run(#{do := list, servers := Servers, details := HasDetails} = Request, Filters, _) ->
    Options = Filters#{limit => limit(Request), values => HasDetails},
    #{jobs := Jobs} = Page = found(quorate_server:jobs(Servers, Options)),
    (rest(Page))#{jobs => quorate_job_rows:jobs(Jobs, HasDetails)};
run(#{do := timeline, servers := Id, details := HasDetails}, _, _) ->
    case quorate_timeline_rows:read(Id, HasDetails) of
        {error, not_found} -> refuse({"~ts has no saved state", [{key, Id}]});
        Result -> found(Result)
    end;
run(#{do := failure, details := HasDetails} = Request, _, _) ->
    case found(quorate_client:sandbox(maps:get(id, Request, <<>>), #{})) of
        #{status := {failed, Reason}} when HasDetails ->
            #{failure => quorate_user_term:line(quorate_redact:term(Reason), ?FAILURE_MAX)};
        #{} ->
            #{}
    end;
run(#{do := statuses, servers := Servers}, Filters, _) ->
    Options = Filters#{summary => true, timeout => ?COUNT_MS},
    [Failed, Failing, #{groups := Groups} = All] =
        [found(quorate_server:jobs(Servers, Options#{status => Status}))
         || Status <- [failed, failing, undefined]],
    #{groups => [total(Status, map_get(count, Summary), Summary)
                 || {Status, Summary} <- [{failed, Failed}, {failing, Failing}, {all, All}]]
          ++ [total(Status, lists:sum([N || #{status := S, count := N} <- Groups, S =:= Status]),
                    All) || Status <- ?STATUSES -- [failed, failing]]};
run(#{do := summary, servers := Servers, details := HasDetails}, Filters, _) ->
    #{count := Count, groups := Groups, functions := Functions} = Summary =
        found(quorate_server:jobs(Servers, Filters#{summary => true})),
    (rest(Summary))#{count => Count, functions => Functions,
                     groups => [quorate_job_rows:group(Group, HasDetails) || Group <- Groups]};
run(#{do := gave_up} = Request, _, _) ->
    {Jobs, Silent} = ask_workers(Request),
    Newest = lists:sort(fun(#{failed_at := This}, #{failed_at := That}) -> This >= That end, Jobs),
    #{jobs => lists:sublist(Newest, limit(Request)), silent => Silent};
run(#{do := not_loading} = Request, _, _) ->
    {Found, Silent} = ask_workers(Request),
    Page = lists:sublist(lists:ukeysort(1, Found), limit(Request)),
    #{servers => lists:map(fun quorate_job_rows:server/1, Page), silent => Silent};
run(#{do := Do, servers := Servers}, Filters, Report) ->
    Options = Filters#{progress => fun(Progress) -> Report(counts(Progress)) end},
    case Do of
        count -> count(fun quorate_server:discard_jobs/2, Servers, Options);
        count_retry -> count(fun quorate_server:retry_jobs/2, Servers, Options);
        _ -> counts(found(quorate_server_job_actions:run_for_member(Do, Servers, Options)))
    end.

%% The cursor `start' lets a client know the id of its action in advance.
count(Function, Servers, Options) ->
    #{'after' := {Id, JobId}, action := Action} =
        found(quorate_server_job_query:parse(retry, Servers, Options)),
    <<Start/binary>> =
        quorate_server_job_cursor:with_action(Action, quorate_server_job_cursor:encode(Id, JobId)),
    Counts = counts(found(Function(Servers, Options#{dry_run => true, 'after' => Start}))),
    Counts#{start => binary:encode_hex(Start)}.

total(Status, Count, #{next := Next, errors := Errors, groups := Groups, count := Found}) ->
    IsWhole = {Next, Errors, Found} =:= {undefined, [], lists:sum([N || #{count := N} <- Groups])},
    #{status => Status, count => Count, partial => not IsWhole}.

limit(Request) -> min(maps:get(limit, Request, ?ROWS_MAX), ?ROWS_MAX).

counts(Result) ->
    maps:merge(rest(Result),
               maps:with([matched, changed, skipped, error_count, action_id], Result)).

rest(#{next := Next, errors := Errors}) ->
    #{next => case Next of
                  undefined -> undefined;
                  _ -> binary:encode_hex(Next)
              end,
      errors => [quorate_job_rows:server({Id, quorate_reason:kind(Why)}) || {Id, Why} <- Errors]}.

%% Returns the rows of all workers, and the workers that have not answered.
ask_workers(Request) ->
    Nodes = case quorate:workers() of
                {error, Reason} -> throw(explain(Reason));
                Workers -> [Node || #{name := Node, up := true} <- Workers]
            end,
    Answers = lists:zip(Nodes, quorate_remote:multicall(Nodes, ?MODULE, known_here, [Request],
                                                        ?ASK_MS)),
    {lists:append([Rows || {_, {ok, Rows}} <- Answers]),
     [Node || {Node, {Class, _}} <- Answers, Class =/= ok]}.

selects(all, _) -> true;
selects({name, Name}, Id) -> quorate_server_metrics:module(Id) =:= Name;
selects(Wanted, Id) -> Wanted =:= Id.
