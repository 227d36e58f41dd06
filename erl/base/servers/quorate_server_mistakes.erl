%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Explains the exceptions that are mistakes in the use of a server's callbacks. The error term
%% may contain the state; the text never does. The log, the dashboard and `Quorate.Error' all use
%% this text. Pure.
-module(quorate_server_mistakes).

-export([explain/1, hide_state/1, without_state/1]).

-define(ARITIES, #{init => 1, resume => 2, handle_call => 3, handle_cast => 2, handle_info => 2,
                   handle_async => 3, handle_timer => 3, handle_undelivered => 4, project => 3,
                   handle_delete => 2, load => 2, dump => 2, save => 1, view => 1}).

%% @doc Returns `none' for any other exception. Never raises, since the term may come from an
%% isolated server.
-spec explain(term()) -> {ok, binary()} | none.
explain({exception, error, Reason, Stack}) ->
    try
        case text(Reason, Stack) of
            {Module, Text} -> {ok, quorate_wording:say(quorate_wording:syntax(Module), Text)};
            none -> none
        end
    catch
        error:_ -> none
    end;
explain(_) ->
    none.

%% @doc Returns an error for the log or an error tracker: without the value that a callback has
%% returned, and without a callback's arguments.
-spec hide_state(term()) -> term().
hide_state({exception, Class, Reason, Stack} = Exception) ->
    case {Reason, explain(Exception)} of
        {{bad_return, {Module, Callback, _}}, {ok, Text}} ->
            {exception, Class, {bad_return, {Module, Callback, Text}}, Stack};
        _ ->
            {exception, Class, Reason, without_state(Stack)}
    end;
hide_state({Tag, Cause}) when Tag =:= not_saved; Tag =:= start_failed ->
    {Tag, hide_state(Cause)};
hide_state(Reason) ->
    Reason.

%% @doc Replaces the arguments of callbacks in a stack trace by their number. A callback without a
%% matching clause has them there, with the state.
-spec without_state(erlang:stacktrace()) -> erlang:stacktrace().
without_state([{Module, Callback, Args, Location} | Rest])
  when map_get(Callback, ?ARITIES) =:= length(Args), Callback =/= init ->
    [{Module, Callback, length(Args), Location} | Rest];
without_state(Stack) ->
    Stack.

%% Internals

text({bad_return, {Module, project, Returned}}, _) ->
    {error, {"it " ++ Format, Arguments}} = quorate_server_returns:parse(project, Returned),
    {Module, {"project/3 " ++ Format, Arguments}};
text({bad_return, {Module, update_all, Returned}}, _) ->
    {error, Why} = quorate_server_returns:parse(update_all, Returned),
    {Module, {"the function of update_all/3 returned an invalid value: ~ts", [Why]}};
text({bad_return, {Module, Callback, Returned}}, _) when is_map_key(Callback, ?ARITIES) ->
    Why = case quorate_server_returns:parse(Callback, Returned) of
              {error, Text} -> Text;
              {ok, _} -> {"its worker has an earlier release of Quorate, which doesn't know this "
                          "form; finish the upgrade", []}
          end,
    {Module, {"~ts returned an invalid value: ~ts", [callback(Callback), Why]}};
text({missing_callback, {Module, handle_async, 3}}, _) ->
    {Module, {"a job needs handle_async/3, which gets its result; define it in ~ts",
              [{value, Module}]}};
text({missing_callback, {Module, handle_timer, 3}}, _) ->
    {Module, {"a timer needs handle_timer/3, and never goes to handle_info/2; define it in ~ts",
              [{value, Module}]}};
text({bad_time_zone, {Module, Zone, Why}}, _) ->
    {Module, {"a cron timer has the time zone ~ts, ~ts", [{key, Zone}, time_zone(Why)]}};
text({cannot_send, {Module, Key}, Why}, _) ->
    {Module, {"the server can't send a message to {~ts, ~ts}: ~ts",
              [{value, Module}, {key, Key}, receiver(Why, Key)]}};
text(function_clause, [{Module, load, [Vsn, _], _} | _]) when is_integer(Vsn) ->
    {Module, {"no clause of load/2 matches the state that was saved with :vsn ~ts; add one",
              [{value, Vsn}]}};
text(function_clause, [{Module, project, [Key, Change, _], _} | _]) when is_binary(Key) ->
    {Module, {"no clause of project/3 matches ~ts; it gets the key as a string, {:changed, View} "
              "or :deleted, and a version", [{value, Change}]}};
text(function_clause, [{Module, init, [Key], _} | _]) when is_binary(Key) ->
    {Module, {"no clause of init/1 matches ~ts; it gets the key, which is always a string",
              [{key, Key}]}};
text(function_clause, [{Module, Callback, [First, _ | _] = Args, _} | _])
  when map_get(Callback, ?ARITIES) =:= length(Args), Callback =/= resume, Callback =/= load,
       Callback =/= project ->
    {Module, {"no clause of ~ts matches ~ts in the current state; add one",
              [callback(Callback), {value, First}]}};
text(undef, [{Module, init, [_], _} | _]) ->
    {Module, {"a server needs init/1, which gets the key and returns {:ok, State}", []}};
text(_, _) ->
    none.

callback(Name) -> {atom_to_list(Name) ++ "/~ts", [{value, map_get(Name, ?ARITIES)}]}.

time_zone(not_found) ->
    {"which is unknown; use a name such as \"Europe/Berlin\" or \"Etc/UTC\"", []};
time_zone(no_database) ->
    {"but the server's node knows only \"Etc/UTC\"; set :time_zone_database of :quorate or of "
     ":elixir to a Calendar.TimeZoneDatabase", []};
time_zone({failed, Kind}) ->
    {"for which the database failed with ~ts; check the module in :time_zone_database",
     [{key, Kind}]}.

receiver({badarg, {no_module, _}}, _) ->
    {"there is no such module; check its name and its alias", []};
receiver({badarg, key}, Key) ->
    {"a key is an integer or a non-empty string, of at most 255 bytes together with the server's "
     "name; got ~ts", [{value, Key}]};
receiver({missing_callback, _}, _) ->
    {"the receiver must be a server with handle_call/3 and handle_cast/2, which gets the message",
     []};
receiver(forbidden, _) ->
    {":forbidden; add that module to :send in the isolation policy of the sender", []};
receiver({unsafe_message, Why}, _) ->
    {"a message of an isolated server follows the rules for replies; it is refused with ~ts",
     [{value, Why}]};
receiver(Other, _) ->
    {"~ts", [{value, Other}]}.
