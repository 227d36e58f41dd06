%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks the arguments of `jobs/2' and of the actions on jobs, and tells which jobs they mean.
%% Filters also take text, as a command line or a form has it.
-module(quorate_server_job_query).

-export([parse/3, matches/4, is_indexed/1, describe/1, cursor/2]).

-export_type([query/0]).

%% `servers': one id, or all ids with a prefix. `after': the id of a server and of its last job that
%% an earlier call has covered. Any other key is an option, or a filter in its checked form.
-type query() :: #{servers := {id | prefix, binary()}, 'after' := {binary(), JobId :: binary()},
                   until := integer() | infinity, atom() => term()}.

-define(FILTERS, [status, name, function, error, older_than, newer_than, id]).
-define(CHANGEABLE, [failed, failing, waiting, queued, awaiting]).
-define(STATUSES, [running, held, finished | ?CHANGEABLE]).
%% Sorts after the id of any job, which has 32 hexadecimal digits.
-define(ALL_JOBS, <<"ZZZZZZZZZZZZZZZZZZZZZZZZZZZZZZZZ">>).

-spec parse(list | quorate_server_failures:action(), Servers :: term(), Options :: term()) ->
          {ok, query()} | {error, {badarg, term()}}.
parse(Use, Servers, Options) ->
    try
        Given = case quorate_input:map(Options) of
                    #{} = Map -> maps:filter(fun(Key, Value) -> is_given(Use, Key, Value) end, Map);
                    _ -> throw({badarg, options})
                end,
        Checked = maps:map(fun(Key, Value) -> check(Use, Key, Value) end, Given),
        Until = case maps:get(timeout, Checked, infinity) of
                    infinity -> infinity;
                    Ms -> quorate_deadline:in(Ms)
                end,
        {ok, maps:merge(defaults(Use), Checked#{servers => servers(Servers), until => Until})}
    catch
        throw:{badarg, What} -> {error, {badarg, What}}
    end.

-spec matches(query(), quorate:id(), {quorate_outbox:key(), quorate_outbox:item()},
              Status :: atom()) -> boolean().
matches(#{'after' := After} = Query, Id, {{job, Name}, Job}, Status) ->
    JobId = quorate_outbox:job_id(Id, Job),
    Age = quorate_server_table:now() - map_get(since, Job),
    Passes = fun({status, Wanted}) ->
                     lists:member(Status, Wanted) orelse
                         lists:member(failing, Wanted) andalso quorate_outbox:is_failing(Job);
                ({name, {Encoded, Label}}) ->
                     Name =:= Encoded orelse quorate_job_text:label(Name) =:= Label;
                ({function, Parts}) ->
                     is_function_of(Parts, quorate_job_text:call(map_get(call, Job)));
                ({error, Kind}) -> maps:find(reason, Job) =:= {ok, Kind};
                ({older_than, Ms}) -> Age >= Ms;
                ({newer_than, Ms}) -> Age < Ms;
                ({id, Wanted}) -> JobId =:= Wanted
             end,
    {Id, JobId} > After andalso lists:all(Passes, maps:to_list(maps:with(?FILTERS, Query))).

%% @doc Returns whether only servers with a job mark (quorate_server_job_mark) can have such jobs.
-spec is_indexed(query()) -> boolean().
is_indexed(#{status := Statuses}) -> Statuses -- [failed, failing] =:= [];
is_indexed(#{}) -> false.

%% @doc Returns the filters as text for logs. A job's name shows only if it is an atom, or as the
%% atom that begins its tuple, since anything else may be personal data.
-spec describe(query()) -> binary().
describe(Query) ->
    Words = [[atom_to_binary(Key), $:, text(Key, Value)]
             || {Key, Value} <- lists:sort(maps:to_list(maps:with(?FILTERS, Query)))],
    iolist_to_binary(lists:join($\s, Words)).

%% @doc Returns the option `after' that continues behind a job, or behind all jobs of a server.
-spec cursor(quorate:id() | <<>>, JobId :: binary() | all) -> binary().
cursor(Id, all) -> cursor(Id, ?ALL_JOBS);
cursor(Id, JobId) -> <<JobId/binary, Id/binary>>.

%% Internals

%% A listing ignores a filter that is `nil'. An action refuses it, or it would change all jobs.
is_given(Use, Key, Value) ->
    IsKnown = lists:member(Key, [timeout, 'after' | ?FILTERS] ++ options(Use)),
    case {IsKnown, Value =:= nil orelse Value =:= undefined} of
        {false, _} -> throw({badarg, {unknown_option, Key}});
        {true, false} -> true;
        {true, true} when Use =:= list; Key =:= 'after' -> false;
        {true, true} -> throw({badarg, Key})
    end.

%% `group': how many servers are read at a time. Those that an action then wakes share their writes.
defaults(list) ->
    #{'after' => {<<>>, ?ALL_JOBS}, limit => 100, summary => false, group => 32};
defaults(_) ->
    #{'after' => {<<>>, ?ALL_JOBS}, status => [failed], dry_run => false,
      progress => fun(_) -> ok end, max_queued => 1000, group => 128}.

options(list) -> [limit, summary];
options(retry) -> [call, max_queued | options(discard)];
options(_) -> [dry_run, progress].

servers(all) ->
    {prefix, quorate_server_table:scope()};
servers(<<_, _/binary>> = Id) ->
    {id, Id};
servers({name, <<_, _/binary>> = Name}) ->
    {prefix, <<(quorate_server_table:scope())/binary, Name/binary, "/">>};
servers(Module) when is_atom(Module) ->
    {prefix, value(quorate_server_options:prefix(Module, quorate_server_table:scope()))};
servers(Server) ->
    {id, map_get(id, value(quorate_server_options:address(Server)))}.

value({ok, Value}) -> Value;
value({error, Reason}) -> throw(Reason).

check(Use, Key, Value) ->
    try read(Key, Value, Use)
    catch error:_ -> throw({badarg, Key})
    end.

%% Raises for a value that is invalid.
read(status, [First | _] = Statuses, Use) when not is_integer(First) ->
    lists:usort([status(Status, Use) || Status <- Statuses]);
read(status, Status, Use) -> [status(Status, Use)];
read(name, Name, _) when is_atom(Name); is_binary(Name) ->
    {quorate_untrusted:key(Name), word(Name)};
read(name, Name, _) -> {quorate_untrusted:key(Name), none};
read(function, Function, _) -> function(Function);
read(error, Kind, _) -> word(Kind);
read(id, <<_:32/binary>> = Id, _) -> binary:encode_hex(binary:decode_hex(Id));
read('after', <<JobId:32/binary, Id/binary>>, _) -> {Id, JobId};
read(Key, Ms, _) when Key =:= older_than orelse Key =:= newer_than, is_integer(Ms), Ms >= 0 -> Ms;
read(timeout, Ms, _) when is_integer(Ms), Ms > 0, Ms < 1 bsl 32; Ms =:= infinity -> Ms;
read(limit, Count, _) when is_integer(Count), Count > 0 -> min(Count, 10000);
read(max_queued, Count, _) when is_integer(Count), Count > 0 -> Count;
read(Key, Fun, _) when Key =:= call orelse Key =:= progress, is_function(Fun, 1) -> Fun;
read(Key, Is, _) when Key =:= summary orelse Key =:= dry_run, is_boolean(Is) -> Is.

status(Given, Use) ->
    Known = case Use of list -> ?STATUSES; _ -> ?CHANGEABLE end,
    [Status] = [Each || Each <- Known, atom_to_binary(Each) =:= word(Given)],
    Status.

word(Atom) when is_atom(Atom) -> quorate_job_text:atom(Atom);
word(Text) ->
    case unicode:characters_to_binary(Text) of
        <<":", Word/binary>> -> Word;
        <<"Elixir.", Word/binary>> -> Word;
        <<_, _/binary>> = Word -> Word
    end.

%% Returns the module, and as far as they are given the function and the arity.
function(Module) when is_atom(Module) -> [word(Module)];
function({Module, Name}) -> [word(Module), word(Name)];
function({Module, Name, Arity}) when is_integer(Arity) -> [word(Module), word(Name), Arity];
function(Fun) when is_function(Fun) ->
    #{type := external, module := Module, name := Name, arity := Arity} =
        maps:from_list(erlang:fun_info(Fun)),
    function({Module, Name, Arity});
function(Text) ->
    Pattern = "^&?:?([^/]+?)(?:[.:]([a-z_][^./:]*)(?:/([0-9]+))?)?$",
    case re:run(word(Text), Pattern, [{capture, all_but_first, binary}]) of
        {match, [Module, Name, Arity]} -> [Module, Name, binary_to_integer(Arity)];
        {match, Parts} -> Parts
    end.

is_function_of(Parts, {<<"Elixir.", Module/binary>>, Name, Arity}) ->
    lists:prefix(Parts, [Module, Name, Arity]);
is_function_of(Parts, Function) ->
    lists:prefix(Parts, tuple_to_list(Function)).

text(name, {Encoded, _}) ->
    case quorate_etf:decode(Encoded) of
        Name when is_atom(Name); is_atom(element(1, Name)) -> quorate_job_text:label(Encoded);
        _ -> <<"(hidden)">>
    end;
text(Key, Values) when is_list(Values) -> lists:join($,, [text(Key, Each) || Each <- Values]);
text(_, Number) when is_integer(Number) -> integer_to_binary(Number);
text(_, Word) when is_atom(Word) -> atom_to_binary(Word);
text(_, Word) -> Word.
