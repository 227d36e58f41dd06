%% SPDX-License-Identifier: Apache-2.0
%% The stored format of a tape. Private to this folder.
%%
%% A tape is an Elixir struct, even in Erlang, and an ordinary part of a state:
%%
%%   count     its elements, without those that were trimmed
%%   bytes     the size of its blocks
%%   bookmark  that of its newest element, or {0, 0}
%%   blocks    binaries, the newest first
%%
%% A block has the version of its format, a number that is one above that of the block before, and
%% the bookmark before its first element. An entry for each element follows:
%%
%%   <<Size:32, Checksum:32, ExternalTerm:Size/binary>>
%%
%% The checksum is the CRC-32 of the external terms of all elements so far.
-define(TAPE, 'Elixir.Quorate.Tape').
-define(EXCERPT, 'Elixir.Quorate.Tape.Excerpt').
-define(BLOCK(Number, Position, Checksum, Entries),
        <<1, Number:32, Position:64, Checksum:32, Entries/binary>>).

%% The default of the option `limit'.
-define(LIMIT, 100).

-define(IS_BOOKMARK(Term),
        (tuple_size(Term) =:= 2 andalso is_integer(element(1, Term)) andalso element(1, Term) >= 0
         andalso is_integer(element(2, Term)))).
