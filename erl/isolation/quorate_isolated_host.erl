%% SPDX-License-Identifier: Apache-2.0
%% @private
%% @doc Makes the keeper's command line from a policy and this host: which files OTP and the code
%% need, and whether bubblewrap works. Throws `{cannot_isolate, Why}'.
%%
%% Of the worker's applications only the compiled modules are readable. Their `priv' directories
%% and a release's configuration may hold secrets.
-module(quorate_isolated_host).

-export([plan/2, cannot/2]).

-export_type([plan/0]).

-type path() :: binary().
%% `command' and `environment' are also in `arguments'. `code' is the code path inside.
-type plan() :: #{keeper := path(), arguments := [binary()], command := [binary()],
                  environment := [binary()], code := [path()], readable := [path()],
                  bubblewrap := boolean()}.

-define(LINKS_MAX, 40).
-define(PROBE_MS, 60000).
%% With the defaults the machine would reserve a gigabyte, and a limit of its address space would
%% mean nothing.
-define(FLAGS, "+S 1:1 +SDcpu 1:1 +SDio 1 +A 1 +P 32768 +Q 1024 +MIscs 32 +Mea min +Bi +fnu "
               "+sbwt none +sbwtdcpu none +sbwtdio none -noshell -noinput "
               "-kernel start_distribution false -s quorate_inside boot").
-define(CERTIFICATES, ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt",
                       "/etc/ssl/ca-bundle.pem", "/etc/ssl/cert.pem"]).

-spec plan(quorate_policy:policy(), quorate_keepers:settings()) -> plan().
plan(#{read := Read, code := Own, network := Network} = Policy, Settings) ->
    Keeper = keeper(Settings),
    #{run := Run, read := Needed, list := Lib, code := Code, loose := Loose, mounts := Mounts,
      command := Command, environment := Environment} = runtime(),
    Named = [checked(Path) || Path <- Own ++ Read],
    Extra = Named ++ [Path || Network =/= [], Path <- existing(?CERTIFICATES)],
    Modules = [{Dir, modules(Dir)} || Dir <- Loose],
    Unused = [Dir || {Dir, []} <- Modules],
    Readable = Needed ++ Extra ++ [File || {_, Files} <- Modules, File <- Files],
    ok = check_secrets(Run ++ Readable, Settings),
    Bubblewrap = bubblewrap(Keeper, Settings),
    Shown = Mounts ++ (Loose -- Unused) ++ Extra ++ [to_binary(File) || Network =/= [],
                                                                         File <- ?CERTIFICATES],
    Options = limits(Policy, Settings) ++ [{list, Lib}] ++ [{run, Path} || Path <- Run]
        ++ [{expect, Dir} || Dir <- Loose -- Unused, Dir =/= <<"/">>]
        ++ [{read, Path} || Path <- Readable] ++ [{env, Pair} || Pair <- Environment]
        ++ bubblewrap_options(Bubblewrap, Shown),
    #{keeper => Keeper, command => Command, environment => Environment,
      code => Own ++ (Code -- Unused), bubblewrap => Bubblewrap =/= none,
      readable => lists:usort(Run ++ Readable),
      arguments => [Word || {Name, Value} <- Options,
                            Word <- [<<"--", (atom_to_binary(Name))/binary>>, to_binary(Value)]]
          ++ [<<"--">> | Command]}.

-spec cannot(string(), [term()]) -> no_return().
cannot(Format, Args) ->
    Text = io_lib:format("~ts: " ++ Format, [node() | Args]),
    throw({cannot_isolate, quorate_untrusted:text(unicode:characters_to_binary(Text), 900)}).

%% Internals

bubblewrap_options(none, _) ->
    [];
bubblewrap_options(Bubblewrap, Shown) ->
    [{bubblewrap, Bubblewrap} | [{mount, Path} || Path <- outermost(Shown)]].

limits(#{memory := Memory, cpu := Cpu, priority := Priority}, Settings) ->
    CpuLimit = case Cpu of
                   infinity -> [];
                   _ -> [{cpu, Cpu}]
               end,
    [{worker, os:getpid()}, {memory, Memory}, {priority, Priority} | CpuLimit]
        ++ [{cgroup, Dir} || Dir <- maps:get(cgroup, Settings, [])].

to_binary(Number) when is_integer(Number) -> integer_to_binary(Number);
to_binary(Word) when is_atom(Word) -> atom_to_binary(Word);
to_binary(Bytes) when is_binary(Bytes) -> Bytes;
to_binary(Name) -> <<_/binary>> = unicode:characters_to_binary(Name, unicode,
                                                               file:native_name_encoding()).

keeper(#{keeper := Path}) ->
    filelib:is_regular(Path) orelse cannot("the keeper ~ts of the setting isolation is no file",
                                           [Path]),
    to_binary(Path);
keeper(#{}) ->
    Own = filename:join([filename:dirname(own_code()), "priv", "quorate-keeper"]),
    InPriv = case code:priv_dir(quorate) of
                 {error, _} -> [];
                 Dir -> [filename:join(Dir, "quorate-keeper")]
             end,
    Paths = [quorate_own_programs:path("quorate-keeper") | InPriv] ++ [Own],
    case [Path || Path <- Paths, filelib:is_regular(Path)] of
        [Path | _] -> to_binary(Path);
        [] ->
            case os:find_executable("quorate-keeper") of
                false -> cannot("there is no ~ts; install the header of libseccomp "
                                "(libseccomp-dev), and compile Quorate again", [Own]);
                Path -> to_binary(Path)
            end
    end.

own_code() ->
    case code:where_is_file("quorate_inside.beam") of
        non_existing -> cannot("the code path has no file quorate_inside.beam", []);
        File -> filename:absname(filename:dirname(File))
    end.

cached(Name, Key, Compute) ->
    case persistent_term:get({?MODULE, Name}, none) of
        {Key, Value} ->
            Value;
        _ ->
            Value = Compute(),
            ok = persistent_term:put({?MODULE, Name}, {Key, Value}),
            Value
    end.

%% Internals: what OTP needs

runtime() ->
    Path = code:get_path(),
    cached(runtime, {Path, file:get_cwd()}, fun() -> runtime(lists:uniq(existing(Path))) end).

runtime(Code) ->
    [Root, Lib, Bin, Own] = [needed(Dir) || Dir <- [code:root_dir(), code:lib_dir(), bin_dir(),
                                                    own_code()]],
    {Whole, Loose} = lists:partition(fun is_for_modules/1, Code),
    Boot = needed(boot_file()),
    Variables = [[<<"-boot_var">>, to_binary(Name), needed(Dir)] || [Name, Dir] <- flags(boot_var)],
    Run = lists:uniq([Bin | library_dirs()]),
    Read = lists:uniq([Boot | Whole] ++ existing(
                        ["/etc/ld.so.cache", "/etc/localtime", "/dev/null", "/dev/urandom"]
                        ++ [Dir || App <- [crypto, asn1], [_ | _] = Dir <- [code:priv_dir(App)]])),
    #{run => Run, read => Read, list => Lib, code => Code, loose => Loose,
      mounts => [<<"/usr">>, <<"/bin">>, <<"/lib">>, <<"/lib64">>, <<"/etc/localtime">>, Lib]
          ++ Run ++ [mount_of(Path) || Path <- Read, not is_within(Path, <<"/dev">>)],
      environment => [<<"ROOTDIR=", Root/binary>>, <<"BINDIR=", Bin/binary>>, <<"EMU=beam">>,
                      <<"PROGNAME=erl">>, <<"HOME=/nonexistent">>, <<"MALLOC_ARENA_MAX=1">>,
                      <<"ERL_CRASH_DUMP_SECONDS=0">>, <<"OPENSSL_CONF=/dev/null">>],
      command => [<<Bin/binary, "/erlexec">>, <<"-boot">>, filename:rootname(Boot), <<"-pa">>, Own]
          ++ lists:append(Variables) ++ string:lexemes(<<?FLAGS>>, " ") ++ jit_flags()}.

%% From OTP 26 on the JIT maps its 64 MiB twice, which would count twice against `memory'.
jit_flags() ->
    [Flag || erlang:system_info(emu_flavor) =:= jit,
             list_to_integer(erlang:system_info(otp_release)) >= 26,
             Flag <- [<<"+JMsingle">>, <<"true">>]].

bin_dir() ->
    case init:get_argument(bindir) of
        {ok, [[Dir] | _]} -> Dir;
        _ -> filename:join([code:root_dir(), "erts-" ++ erlang:system_info(version), "bin"])
    end.

flags(Name) ->
    case init:get_argument(Name) of
        {ok, Values} -> Values;
        error -> []
    end.

%% A release has its boot files beside the one that has started this node.
boot_file() ->
    Bin = filename:join(code:root_dir(), "bin"),
    Dirs = case flags(boot) of
               [[Boot] | _] -> [Bin, filename:dirname(Boot)];
               _ -> [Bin]
           end,
    Files = [filename:join(Dir, Name) || Name <- ["no_dot_erlang.boot", "start_clean.boot"],
                                         Dir <- Dirs],
    case lists:filter(fun filelib:is_regular/1, Files) of
        [File | _] -> File;
        [] -> cannot("none of the boot files ~0tp exists", [Files])
    end.

%% Where the shared libraries of this node are, except those of NIFs.
library_dirs() ->
    Maps = case file:read_file("/proc/self/maps") of
               {ok, Text} -> Text;
               {error, Reason} -> cannot("/proc/self/maps can't be read: ~0tp", [Reason])
           end,
    case re:run(Maps, " (/[^ \\n]+)/(?:lib|ld-)[^/\\n]*\\.so[^/\\n]*$",
                [global, multiline, {capture, [1], binary}]) of
        {match, Dirs} -> existing([Dir || [Dir] <- lists:uniq(Dirs),
                                          not lists:member(<<"priv">>, filename:split(Dir))]);
        nomatch -> []
    end.

is_for_modules(Dir) -> lists:member(filename:basename(Dir), [<<"ebin">>, <<"consolidated">>]).

%% Of other directories on the code path, such as ".", only the modules are readable. OTP's
%% attempts to list them are expected.
modules(Dir) ->
    case file:list_dir(Dir) of
        {ok, Names} ->
            [File || Name <- Names, filename:extension(Name) =:= ".beam",
                     File <- [filename:join(Dir, Name)], filelib:is_regular(File),
                     element(1, file:read_link_all(File)) =:= error];
        {error, _} ->
            []
    end.

%% Each mount takes time, so applications share the directory lib above them.
mount_of(Path) ->
    Above = filename:dirname(filename:dirname(Path)),
    case is_for_modules(Path) andalso filename:basename(Above) =:= <<"lib">> of
        true -> Above;
        false -> Path
    end.

outermost(Given) ->
    lists:foldl(fun(Path, Kept) ->
                        case lists:any(fun(Dir) -> is_within(Path, Dir) end, Kept) of
                            true -> Kept;
                            false -> [Path | Kept]
                        end
                end, [], lists:usort(Given)).

%% Internals: paths

is_within(Path, Dir) -> lists:prefix(filename:split(Dir), filename:split(Path)).

existing(Paths) -> [Real || Path <- Paths, {ok, Real} <- [real(Path)]].

needed(Path) ->
    case real(Path) of
        {ok, Real} -> Real;
        {error, Reason} -> cannot("~ts: ~ts", [Path, file:format_error(Reason)])
    end.

checked(Path) ->
    case needed(Path) of
        Path -> Path;
        Real -> cannot("the policy's path ~ts contains a symbolic link; it leads to ~ts",
                       [Path, Real])
    end.

%% Returns a path without links.
real(Path) -> real(filename:split(to_binary(filename:absname(Path))), <<"/">>, ?LINKS_MAX).

real([], Real, _) ->
    {ok, Real};
real([<<"..">> | Names], Real, Links) ->
    real(Names, filename:dirname(Real), Links);
real([<<".">> | Names], Real, Links) ->
    real(Names, Real, Links);
real([Name | Names], Real, Links) ->
    Next = filename:join(Real, Name),
    case file:read_link_all(Next) of
        {error, einval} -> real(Names, Next, Links);
        {error, Reason} -> {error, Reason};
        {ok, _} when Links =:= 0 -> {error, eloop};
        {ok, Target} -> real(filename:split(to_binary(Target)) ++ Names, Real, Links - 1)
    end.

check_secrets(Readable, Settings) ->
    Paths = maps:get(secrets, Settings, []) ++ quorate_secrets:of_node() ++ of_member(Settings),
    Secrets = [Name || Path <- Paths, File <- [to_binary(Path)],
                       Name <- [File, <<File/binary, ".alt">>]],
    case [{Path, Secret} || Secret <- existing(Secrets),
                            Path <- Readable,
                            binary:longest_common_prefix([Path, Secret]) =:=
                                min(byte_size(Path), byte_size(Secret)),
                            is_within(Secret, Path) orelse is_within(Path, Secret)] of
        [] -> ok;
        [{Path, Secret} | _] -> cannot("reading ~ts would expose ~ts", [Path, Secret])
    end.

of_member(#{member := Command}) ->
    cached(secrets, {Command, whereis(quorate_member)}, fun() ->
        case quorate_secrets:of_member(Command) of
            {ok, Paths} -> Paths;
            error -> cannot("the member's secrets are unknown, since `quorate settings` fails", [])
        end
    end);
of_member(#{}) ->
    [].

%% Internals: bubblewrap

bubblewrap(_, #{bubblewrap := off}) ->
    none;
bubblewrap(Keeper, Settings) ->
    case {cached(bubblewrap, Keeper, fun() -> probe(os:find_executable("bwrap"), Keeper) end),
          maps:get(bubblewrap, Settings, auto)} of
        {{ok, Program}, _} -> Program;
        {{error, _}, auto} -> none;
        {{error, Why}, required} -> cannot("bubblewrap is required, but ~ts", [Why])
    end.

%% Containers and some distributions forbid user namespaces.
probe(false, _) ->
    {error, "bwrap is not on the PATH"};
probe(Program, Keeper) ->
    Args = ["--unshare-all", "--die-with-parent", "--ro-bind", "/", "/", Keeper, "--help"],
    case quorate_program:run(Program, Args, ?PROBE_MS) of
        {0, _} ->
            {ok, Program};
        {timeout, _} ->
            cannot("~ts doesn't exit", [Program]);
        {_, Output} ->
            Why = ["it fails here: ", string:trim(quorate_untrusted:text(Output, 300))],
            logger:notice("quorate: isolated sandboxes run without bubblewrap, since ~ts", [Why]),
            {error, Why}
    end.
