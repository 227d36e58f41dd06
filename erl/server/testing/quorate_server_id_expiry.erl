%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc In a test with a manual clock: finds the request ids that production would have forgotten.
%% Such an id expires in an extended exploration, and causes a warning in any other test.
%%
%% Servers keep ids by the real clock (quorate_server_requests). So the callers record the age of
%% each id, and send an expired id under a new name, which the server doesn't know. That is decided
%% once for each call, so an id can't expire between two attempts.
-module(quorate_server_id_expiry).

-export([created/1, call/3, age/0, put_age/1, warn/2]).

%% `time': the age from which `keep_request_ids' counts, or `none' if no call has run.
-record(use, {expiries = 0 :: non_neg_integer(),
              time = none :: non_neg_integer() | none,
              callers = [] :: [pid()]}).

%% In an extended exploration a server keeps ids at least this long by the real clock.
-define(REAL_MS, 60000).

%% @doc Records the creation of an id by {@link quorate_server:request_id/0}, and returns the id.
-spec created(binary()) -> binary().
created(Id) ->
    case quorate_server_table:is_manual() of
        true -> ok = quorate_server_table:put_test_value({created, Id}, age()), Id;
        false -> Id
    end.

%% @doc Makes a call. `Send' gets its `Meta', with the id that the server is to see.
-spec call(quorate_server_options:address(), Meta :: map(), Send :: fun((map()) -> Result)) ->
          Result.
call(#{scope := <<"manual-", _/binary>>, module := Module} = Address, #{id := _} = Meta, Send) ->
    case quorate_server_options:read(Module) of
        {ok, #{keep_request_ids := Keep}} -> call(Address, Meta, Keep, Send);
        {error, _} -> Send(Meta)
    end;
call(_, Meta, Send) ->
    Send(Meta).

%% @doc Returns how many ms the test has advanced its clock. An exploration also moves the clock for
%% other reasons, and so sets the age itself.
-spec age() -> non_neg_integer().
age() -> quorate_server_table:test_value(age, quorate_server_table:offset()).

-spec put_age(non_neg_integer()) -> ok.
put_age(Ms) -> quorate_server_table:put_test_value(age, Ms).

-spec warn(quorate_server_options:address(), RequestId :: term()) -> ok.
warn(#{id := Server}, Request) ->
    logger:warning("quorate: in production the request id ~0tP of server ~ts would have expired by "
                   "now, and this call would run again or fail with expired; give the call a "
                   "keep_for that outlasts its repetitions",
                   [quorate_redact:term(Request), 20, quorate_log:text(Server)]).

%% Internals

call(#{id := Server} = Address, #{id := {Id, Issued}} = Meta, Keep, Send) ->
    Key = {request, Server, Id},
    KeepFor = maps:get(keep_for, Meta, 0),
    Created = quorate_server_table:test_value({created, Id}, age()),
    Before = quorate_server_table:test_value(Key, #use{}),
    Status = status(Before, Created + KeepFor, age() - Keep),
    Use = case Status of
              valid -> Before;
              _ -> ok = report(Address, Id), #use{expiries = Before#use.expiries + 1}
          end,
    Sent = case {quorate_server_table:test_value(extended, false), Status} of
               {false, _} -> {Id, Issued};
               {true, refused} -> {name(Id, Use), 0};
               {true, _} -> {name(Id, Use), Issued + max(0, ?REAL_MS - Keep)}
           end,
    %% The time is also set before the call, in case the caller is killed.
    ok = put_use(Key, Use#use{time = time(Use, Meta), callers = [self() | Use#use.callers]}),
    Result = Send(Meta#{id := Sent}),
    #use{time = Latest, callers = Callers} = After = quorate_server_table:test_value(Key, Use),
    Time = case may_be_kept(Result) of
               true when Latest =:= none -> time(Use, Meta);
               true -> max(Latest, time(Use, Meta));
               false -> Use#use.time
           end,
    ok = put_use(Key, After#use{time = Time, callers = Callers -- [self()]}),
    Result.

put_use(Key, Use) -> quorate_server_table:put_test_value(Key, Use).

%% As quorate_server_requests:find/5. A `forgotten' id runs again; a `refused' id tells its own age.
status(#use{time = Time, callers = Callers}, Issued, Limit) ->
    case lists:any(fun erlang:is_process_alive/1, Callers) of
        true -> valid;
        false when Time =/= none, Time >= Limit -> valid;
        false when Issued < Limit -> refused;
        false when Time =:= none -> valid;
        false -> forgotten
    end.

%% Only a repetition with `keep_for' or `await' prolongs an id.
time(#use{time = none}, Meta) ->
    case quorate_server_outside_ids:is_outside(Meta) of
        true -> age() + quorate_server_outside_ids:keep_ms();
        false -> age() + maps:get(keep_for, Meta, 0)
    end;
time(#use{time = Time}, #{keep_for := Ms}) -> max(Time, age() + Ms);
time(#use{time = Time}, #{await := true}) -> max(Time, age());
time(#use{time = Time}, #{}) -> Time.

may_be_kept({ok, _}) -> true;
may_be_kept({error, expired}) -> false;
may_be_kept({error, Reason}) -> quorate_server_errors:outcome(Reason) =/= no_effect.

name(Id, #use{expiries = 0}) -> Id;
name(Id, #use{expiries = Count}) -> {?MODULE, Count, Id}.

report(#{id := Server} = Address, Id) ->
    case quorate_explore_hooks:is_explored(Server) of
        true -> quorate_explore_hooks:note(Server, {id_expired, Address, Id});
        false -> warn(Address, Id)
    end.
