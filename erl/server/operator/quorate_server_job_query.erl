%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Checks the arguments of `jobs/2' and of the actions on jobs, and tells which jobs they mean.
%% Filters also take text, as a command line or a form has it.
-module(quorate_server_job_query).

-export([parse/3, target/1, matches/4, is_indexed/1, describe/1, cursor/2]).

-export_type([query/0]).

%% `servers': one id, or all ids with a prefix. `after': the id of a server and of its last job that
%% an earlier call has covered. `action': the id of an action, as its cursor has it. Any other key
%% is an option, or a filter in its checked form.
-type query() :: #{servers := {id | prefix, binary()}, 'after' := {binary(), JobId :: binary()},
                   until := integer() | infinity, atom() => term()}.

-define(FILTERS, [status, name, function, error, older_than, newer_than, id, wait]).
-define(CHANGEABLE, [failed, failing, waiting, queued, awaiting]).
-define(STATUSES, [running, held, finished | ?CHANGEABLE]).
-define(ACTION_ID_MAX, 255).
-define(NAMES_MAX, 10000).
%% Bytes of a printed name.
-define(TEXT_MAX, 4096).
%% Elixir stores these errors of Erlang as exceptions.
-define(EXCEPTIONS,
        #{<<"undef">> => <<"UndefinedFunctionError">>, <<"badarg">> => <<"ArgumentError">>,
          <<"badarith">> => <<"ArithmeticError">>, <<"badmatch">> => <<"MatchError">>,
          <<"badkey">> => <<"KeyError">>, <<"badmap">> => <<"BadMapError">>,
          <<"badfun">> => <<"BadFunctionError">>, <<"badarity">> => <<"BadArityError">>,
          <<"function_clause">> => <<"FunctionClauseError">>,
          <<"case_clause">> => <<"CaseClauseError">>, <<"try_clause">> => <<"TryClauseError">>,
          <<"system_limit">> => <<"SystemLimitError">>}).

-spec parse(list | quorate_server_failures:action(), Servers :: term(), Options :: term()) ->
          {ok, query()} | {error, {badarg, term()}}.
parse(Use, Servers, Options) ->
    try
        Given = case quorate_input:map(Options) of
                    #{} = Map -> maps:filter(fun(Key, Value) -> is_given(Use, Key, Value) end, Map);
                    _ -> throw({badarg, options})
                end,
        Checked = maps:map(fun(Key, Value) -> check(Use, Key, Value) end, Given),
        ok = check_ages(Checked),
        Until = case maps:get(timeout, Checked, infinity) of
                    infinity -> infinity;
                    Ms -> quorate_deadline:in(Ms)
                end,
        {Position, Action} = maps:get('after', Checked, {quorate_server_job_cursor:start(), none}),
        Query = Checked#{servers => servers(Servers), until => Until, 'after' => Position,
                         has_status => is_map_key(status, Checked)},
        {ok, maps:merge(defaults(Use), with_action(Use, Action, Query))}
    catch
        throw:{badarg, What} -> {error, {badarg, What}}
    end.

%% @doc Checks a selection of servers, and returns it as text for the audit log.
-spec target(Servers :: term()) -> {ok, binary()} | {error, {badarg, term()}}.
target(Servers) ->
    try servers(Servers) of
        {_, <<>>} -> {ok, <<"all">>};
        {_, Target} -> {ok, Target}
    catch
        throw:{badarg, What} -> {error, {badarg, What}}
    end.

-spec matches(query(), {quorate:id(), Decode :: fun((binary()) -> term())},
              {quorate_outbox:key(), quorate_outbox:item()}, Status :: atom()) -> boolean().
matches(#{'after' := After} = Query, {Id, Decode}, {_, Job} = Pair, Status) ->
    Name = quorate_outbox:job_name(Pair),
    JobId = quorate_outbox:job_id(Id, Job),
    Age = quorate_server_table:now() - map_get(since, Job),
    Passes = fun({status, Wanted}) ->
                     lists:member(Status, Wanted) orelse
                         lists:member(failing, Wanted) andalso quorate_outbox:is_failing(Job);
                ({name, Names}) ->
                     lists:any(fun(Wanted) -> has_name(Wanted, Name, Decode) end, Names);
                ({function, Parts}) ->
                     Saved = quorate_job_text:call(map_get(call, Job)),
                     is_function_of(Parts, Saved)
                         orelse is_function_of(Parts, quorate_server_job_code:present(Id, Saved));
                ({error, Kinds}) ->
                     lists:any(fun(Kind) -> lists:member(kind(Kind), kinds(Job)) end, Kinds);
                ({wait, Wanted}) ->
                     case Job of
                         #{wait := #{name := Wait}} -> has_name(Wanted, Wait, Decode);
                         #{} -> false
                     end;
                ({older_than, Ms}) -> Age >= Ms;
                ({newer_than, Ms}) -> Age < Ms;
                ({id, Wanted}) -> JobId =:= Wanted
             end,
    {Id, JobId} > After andalso lists:all(Passes, maps:to_list(maps:with(?FILTERS, Query))).

%% @doc Returns whether only servers with a job mark (quorate_server_job_mark) can have such jobs.
-spec is_indexed(query()) -> boolean().
is_indexed(#{status := Statuses}) -> Statuses -- [failed, failing] =:= [];
is_indexed(#{}) -> false.

%% @doc Returns the filters and corrections as text for logs. A name shows only if it is an atom,
%% or as the atom that begins its tuple, since anything else may be personal data.
-spec describe(query()) -> binary().
describe(Query) ->
    Shown = maps:with([forget, job_options | ?FILTERS], Query),
    Words = [[atom_to_binary(Key), $:, text(Key, Value)]
             || {Key, Value} <- lists:sort(maps:to_list(Shown))],
    iolist_to_binary(lists:join($\s, Words)).

%% @doc Returns the option `after' that continues behind a job, or behind all jobs of a server.
-spec cursor(quorate:id() | <<>>, JobId :: binary() | all) -> binary().
cursor(Id, JobId) -> quorate_server_job_cursor:encode(Id, JobId).

%% Internals

with_action(list, _, Query) ->
    Query;
with_action(_, OfCursor, #{action_id := Id} = Query) ->
    case {quorate_server_job_cursor:given_action(Id), OfCursor} of
        {{_, Digest}, {_, Other}} when Other =/= Digest -> throw({badarg, action_id});
        {Action, _} -> Query#{action => Action}
    end;
with_action(Use, none, Query) ->
    with_action(Use, quorate_server_job_cursor:new_action(), Query);
with_action(_, {_, Digest} = Action, Query) ->
    Query#{action => Action, action_id => Digest}.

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
    #{limit => 100, summary => false, values => false, group => 32};
defaults(_) ->
    #{status => [failed], dry_run => false,
      progress => fun(_) -> ok end, max_queued => 1000, group => 128}.

options(list) -> [limit, summary, values];
options(retry) -> [call, forget, job_options, max_queued | options(discard)];
options(_) -> [dry_run, progress, action_id].

servers(all) ->
    {prefix, quorate_server_table:scope()};
servers(<<_, _/binary>> = Id) ->
    case binary:split(Id, <<"/">>) of
        [<<_, _/binary>>, <<_, _/binary>>] -> {id, Id};
        _ -> throw({badarg, servers})
    end;
servers({name, <<_, _/binary>> = Name}) ->
    case binary:match(Name, <<"/">>) of
        nomatch -> {prefix, <<(quorate_server_table:scope())/binary, Name/binary, "/">>};
        _ -> throw({badarg, servers})
    end;
%% A module that is no server, such as that of a job, may have been one before a rename.
servers(Module) when is_atom(Module) ->
    Prefix = value(quorate_server_options:prefix(Module, quorate_server_table:scope())),
    case erlang:function_exported(Module, handle_call, 3)
        orelse quorate_client:sandboxes(#{prefix => Prefix, limit => 1}) =/= [] of
        true -> {prefix, Prefix};
        false -> throw({badarg, servers})
    end;
servers(Server) ->
    {id, map_get(id, value(quorate_server_options:address(Server)))}.

value({ok, Value}) -> Value;
value({error, Reason}) -> throw(Reason).

check_ages(#{older_than := Min, newer_than := Max}) when Min >= Max -> throw({badarg, older_than});
check_ages(#{}) -> ok.

check(Use, Key, Value) ->
    try read(Key, Value, Use)
    catch error:_ -> throw({badarg, Key})
    end.

%% Raises for a value that is invalid. `$typed' has the readings of what a person has typed.
read(status, [First | _] = Statuses, Use) when not is_integer(First) ->
    lists:usort([status(Status, Use) || Status <- Statuses]);
read(status, Status, Use) -> [status(Status, Use)];
read(name, {'$typed', Texts}, _) -> [name(Text, printed(Text)) || Text <- Texts];
%% A program that gives the string "7" doesn't mean the number.
read(name, <<First, _/binary>> = Text, _)
  when First =:= ${; First =:= $[; First =:= $"; First =:= $%; First =:= $#; First =:= $< ->
    [name(Text, printed(Text))];
read(name, Name, _) -> [name(Name, none)];
read(wait, Name, Use) -> hd(read(name, Name, Use));
read(function, Function, _) -> function(Function);
read(error, {'$typed', Texts}, _) -> lists:map(fun word/1, Texts);
read(error, Kind, _) -> [word(Kind)];
read(values, Is, _) when is_boolean(Is) -> Is;
read(Key, [_ | _] = Names, _) when Key =:= forget orelse Key =:= values,
                                   length(Names) =< ?NAMES_MAX ->
    lists:usort(lists:map(fun step/1, Names));
read(job_options, Options, _) -> quorate_server_job_options:changes(Options);
read(id, <<_:32/binary>> = Id, _) -> binary:encode_hex(binary:decode_hex(Id));
read('after', Cursor, _) -> quorate_server_job_cursor:decode(Cursor);
read(action_id, <<_, _/binary>> = Id, _) when byte_size(Id) =< ?ACTION_ID_MAX -> Id;
read(action_id, Id, Use) when is_integer(Id) -> read(action_id, integer_to_binary(Id), Use);
read(action_id, Id, Use) when is_atom(Id), not is_boolean(Id); is_list(Id) ->
    read(action_id, word(Id), Use);
read(Key, Ms, _) when Key =:= older_than orelse Key =:= newer_than, is_integer(Ms), Ms >= 0 -> Ms;
read(timeout, Ms, _) when is_integer(Ms), Ms > 0, Ms < 1 bsl 32; Ms =:= infinity -> Ms;
read(limit, Count, _) when is_integer(Count), Count > 0 -> min(Count, 10000);
read(max_queued, Count, _) when is_integer(Count), Count > 0 -> Count;
read(Key, Fun, _) when Key =:= call orelse Key =:= progress, is_function(Fun, 1) -> Fun;
read(Key, Is, _) when Key =:= summary orelse Key =:= dry_run, is_boolean(Is) -> Is.

status(Given, Use) ->
    Known = case Use of list -> ?STATUSES; retry -> [finished | ?CHANGEABLE]; _ -> ?CHANGEABLE end,
    [Status] = [Each || Each <- Known, atom_to_binary(Each) =:= word(Given)],
    Status.

name(Name, Printed) when is_atom(Name); is_binary(Name) -> {encode(Name), word(Name), Printed};
name(Name, Printed) -> {encode(Name), none, Printed}.

step(Name) ->
    Encoded = encode(Name),
    true = byte_size(Encoded) =< quorate_outbox:name_max(),
    Encoded.

%% The names of an isolated server are listed in their encoded form.
encode({'$quorate_isolated', <<131, _, _/binary>> = Bytes}) -> Bytes;
encode(Name) -> quorate_untrusted:key(Name).

%% Without the right to see it, a listing prints a name as `{invite, ...}'.
printed(Text) ->
    case re:run(Text, "^\\{.*\\.\\.\\.\\}?$", [{capture, none}]) of
        match -> throw({badarg, job_name});
        nomatch -> without_blanks(Text)
    end.

without_blanks(Text) ->
    re:replace(Text, "(([\"'])(?:\\\\.|.)*?\\2)|\\s+", "\\1", [global, {return, binary}]).

has_name({Encoded, Label, Printed}, Name, Decode) ->
    Name =:= Encoded orelse quorate_job_text:label(Name) =:= Label
        orelse Printed =/= none andalso is_printed_as(Printed, Decode(Name)).

%% Both syntaxes count, since another worker may have printed the name.
is_printed_as(_, {'$quorate_isolated', _}) ->
    false;
is_printed_as(Printed, Name) ->
    Texts = [quorate_user_term:text(Name, ?TEXT_MAX),
             quorate_user_term:erlang_text(Name, ?TEXT_MAX)],
    lists:member(Printed, [without_blanks(Text) || <<Text/binary>> <- Texts]).

%% An obstacle is a kind and the name of a limit, as in "unknown_limit mail".
kinds(#{at := queued, obstacle := Text} = Job) ->
    [Text, hd(binary:split(Text, <<" ">>)) | kinds(maps:remove(obstacle, Job))];
kinds(#{reason := Reason}) -> [kind(Reason)];
kinds(#{}) -> [].

%% The error of a finished job is that of handle_async/3, which is stored with its class.
kind(<<"error: ", Kind/binary>>) -> kind(Kind);
kind(Kind) -> maps:get(Kind, ?EXCEPTIONS, Kind).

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
function({Module, Name, Arity}) when is_integer(Arity), Arity >= 0, Arity =< 255 ->
    [word(Module), word(Name), Arity];
function(Fun) when is_function(Fun) ->
    #{type := external, module := Module, name := Name, arity := Arity} =
        maps:from_list(erlang:fun_info(Fun)),
    function({Module, Name, Arity});
function(Text) ->
    Pattern = "^&?:?([^/() ]+?)(?:[.:]([a-z_][^./:() ]*)(?:/([0-9]+))?)?$",
    case re:run(string:trim(word(Text)), Pattern, [{capture, all_but_first, binary}]) of
        {match, [Module, Name, Arity]} -> function({Module, Name, binary_to_integer(Arity)});
        {match, [Module | Rest]} -> [word(Module) | Rest]
    end.

is_function_of(Parts, {<<"Elixir.", Module/binary>>, Name, Arity}) ->
    lists:prefix(Parts, [Module, Name, Arity]);
is_function_of(Parts, Function) ->
    lists:prefix(Parts, tuple_to_list(Function)).

text(_, {Encoded, _, _}) -> label(Encoded);
text(forget, Names) -> lists:join($,, lists:usort(lists:map(fun label/1, Names)));
text(job_options, #{} = Changes) ->
    text(job_options, [case Key of max -> max_attempts; _ -> Key end || Key <- maps:keys(Changes)]);
text(Key, Values) when is_list(Values) -> lists:join($,, [text(Key, Each) || Each <- Values]);
text(_, Number) when is_integer(Number) -> integer_to_binary(Number);
text(_, Word) when is_atom(Word) -> atom_to_binary(Word);
text(_, Word) -> Word.

label(Encoded) ->
    case quorate_job_text:has_atom(Encoded) of
        true -> quorate_job_text:label(Encoded);
        false -> <<"(hidden)">>
    end.
