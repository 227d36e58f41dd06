%% SPDX-License-Identifier: Apache-2.0
%% Stands in for the library of this name; see compat_telemetry.
-module(telemetry).
-export([execute/3]).

execute(Event, Measurements, Metadata) -> compat_telemetry:note(Event, Measurements, Metadata).
