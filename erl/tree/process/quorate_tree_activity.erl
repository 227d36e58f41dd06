%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Tells the wrapper what a server does between two readings. These are the notices:
%%
%% ```
%%   {handled, Stamp}           for the first message after a reading of a tree
%%   {replied, Stamp}           the same for a call that has got its reply, which may be a read
%%   {deferred, Ref}            a callback has returned without its reply
%%   {work, Stamps, Handles}    a reading has found new work, whose end will outdate it
%% '''
-module(quorate_tree_activity).

-export([event/3, was_read/3, was_same/0]).

-include("../quorate_tree.hrl").

-dialyzer({no_improper_lists, event/3}).

-define(CALL, '$quorate_tree_call').
-define(HAS_TOLD, '$quorate_tree_has_told').
-define(WORK, '$quorate_tree_told_work').

%% @doc Called by the hook. A save would have to wait for the callback, so the notice follows it.
-spec event(quorate_tree_otp:call_event(), Wrapper :: pid(), atomics:atomics_ref()) -> ok.
event({call, From, _}, _, _) ->
    _ = put(?CALL, From),
    ok;
event({reply, From}, Wrapper, Stamps) ->
    _ = get(?CALL) =:= From andalso erase(?CALL),
    handled(replied, Wrapper, Stamps);
event(handled, Wrapper, Stamps) ->
    ok = case erase(?CALL) of
             {_, [alias | Ref]} -> tell({deferred, Ref}, Wrapper);
             _ -> ok
         end,
    handled(handled, Wrapper, Stamps);
event(_, _, _) ->
    ok.

-spec was_read(quorate_tree_process:reading(), Wrapper :: pid(), atomics:atomics_ref()) -> ok.
was_read(Reading, Wrapper, Stamps) ->
    _ = erase(?HAS_TOLD),
    Work = case Reading of
               #{waits := #{work := All}} -> maps:to_list(All);
               #{} -> []
           end,
    New = case put(?WORK, Work) of
              undefined -> Work;
              Told -> Work -- Told
          end,
    case New of
        [] -> ok;
        _ -> tell({work, Stamps, New}, Wrapper)
    end.

%% @doc The last reading still holds (quorate_tree_baseline).
-spec was_same() -> ok.
was_same() ->
    _ = erase(?HAS_TOLD),
    ok.

%% Internals

handled(How, Wrapper, Stamps) ->
    case put(?HAS_TOLD, true) of
        true -> ok;
        undefined -> tell({How, atomics:get(Stamps, 1)}, Wrapper)
    end.

tell(Notice, Wrapper) ->
    Wrapper ! {?TAG, Notice},
    ok.
