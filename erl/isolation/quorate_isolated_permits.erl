%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc The permits of an isolated server, in its proxy. The policy has to name the limit of a job,
%% and may fix its tenant. The proxy owns the permits, and passes their events inside like any other
%% message.
-module(quorate_isolated_permits).

-export([request/4, report_start/2, release/2]).

-export_type([permits/0]).

-type permits() :: #{Ticket :: pos_integer() => quorate_permit:handle()}.

%% An outbox at twice its limit, and a projection.
-define(PERMITS_MAX, 2001).

%% @doc `error': no runtime of this release asks that.
-spec request(Ticket :: pos_integer(), quorate_permit:request(), quorate_policy:policy(),
              permits()) -> {ok, permits()} | {forbidden, quorate_limit:name()} | error.
request(Ticket, _, _, Permits) when is_map_key(Ticket, Permits); map_size(Permits) > ?PERMITS_MAX ->
    error;
request(Ticket, #{for := {job, Name, _}} = Request, Policy, Permits) ->
    case quorate_policy:tenant(Name, Policy) of
        any -> add(Ticket, Request, Permits);
        key -> add(Ticket, Request#{tenant := key(Request)}, Permits);
        {fixed, Tenant} -> add(Ticket, Request#{tenant := Tenant}, Permits);
        forbidden -> {forbidden, Name}
    end;
request(Ticket, Request, _, Permits) ->
    add(Ticket, Request, Permits).

-spec report_start(Ticket :: pos_integer(), permits()) -> ok.
report_start(Ticket, Permits) ->
    case Permits of
        #{Ticket := Handle} -> quorate_permit:report_start(Handle);
        #{} -> ok
    end.

-spec release(Ticket :: pos_integer(), permits()) -> permits().
release(Ticket, Permits) ->
    case maps:take(Ticket, Permits) of
        {Handle, Others} -> ok = quorate_permit:release(Handle), Others;
        error -> Permits
    end.

%% Internals

%% An id is the scope, the name of the module, a slash and the key.
key(#{id := Id, scope := Scope}) ->
    <<Scope:(byte_size(Scope))/binary, Rest/binary>> = Id,
    lists:last(binary:split(Rest, <<"/">>)).

add(Ticket, Request, Permits) -> {ok, Permits#{Ticket => quorate_permit:request(Ticket, Request)}}.
