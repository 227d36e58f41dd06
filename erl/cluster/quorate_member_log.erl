%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Passes the log lines of the embedded member to Logger, with the member's level and the
%% metadata `quorate_event', `quorate_member', and `trace_id' if the line has one.
-module(quorate_member_log).

-export([environment/0, log/2]).

%% @doc Returns the environment that makes a member send its log to this node. It is no argument,
%% so that the setting `log_to' takes precedence.
-spec environment() -> [{string(), string()}].
environment() ->
    case os:getenv("QUORATE_LOG_TO", "") of
        "" -> [{"QUORATE_LOG_TO", "supervisor"}];
        _ -> []
    end.

%% @doc Logs a line `level=LEVEL event=EVENT KEY=VALUE...'.
-spec log(node(), binary()) -> ok.
log(Member, Line) ->
    case binary:split(text(Line), <<" event=">>) of
        [<<"level=", Level/binary>>, Text] ->
            [Event | _] = binary:split(Text, <<" ">>),
            quorate_log_queue:log(level(Level),
                "quorate: member event=~ts", [as_settings(Event, Text)],
                with_trace(Text, #{quorate_event => Event, quorate_member => Member}));
        _ ->
            ok
    end.

%% Internals

%% These remedies name options of the program, which the application sets from its configuration.
as_settings(Event, Text) when Event =:= <<"start_failed">>; Event =:= <<"member_refused">>;
                              Event =:= <<"refused_by_member">> ->
    lists:foldl(fun({Option, Setting}, Line) -> string:replace(Line, Option, Setting, all) end,
                Text, [{" --data-dir", " data_dir"}, {" --member", " members"},
                       {" --join", " join"}, {" --listen", " listen"}]);
as_settings(_, Text) ->
    Text.

with_trace(Text, Metadata) ->
    case string:split(Text, <<" trace_id=">>, trailing) of
        [_, <<Id:32/binary, _/binary>>] -> Metadata#{trace_id => Id};
        _ -> Metadata
    end.

%% A member sends `info' and `debug' only on request, and Erlang's Logger hides both by default.
level(<<"error">>) -> error;
level(<<"warn">>) -> warning;
level(_) -> notice.

%% A line may have any bytes of a peer, or be cut inside a character.
text(Line) ->
    case unicode:characters_to_binary(Line) of
        Text when is_binary(Text) -> Text;
        _ -> <<<<(case Byte < 128 of true -> Byte; false -> $? end)>> || <<Byte>> <= Line>>
    end.
