%% SPDX-License-Identifier: Apache-2.0
%% A headless Chromium in a network namespace, driven by ChromeDriver over WebDriver's HTTP.
%% The browser resolves no names, except that `rebound.test' is its own loopback.
-module(ct_browser).

-export([start/2, stop/1, get/4, post/4]).
-export([open/2, click/2, type/3, press/2, press_shifted/2, run/3, await/2, await/3, texts/2]).
-export([hide/1, show/1, emulate/3, screenshot/2, errors/1, devtools/3]).

-export_type([browser/0]).

%% `own': the namespace of the test.
-type ns() :: string() | own.
-type browser() :: #{ns := ns(), session := string()}.

-define(PORT, 9515).
-define(SHIFT, 16#E008).
-define(WAIT_MS, 40000).
-define(ANSWER_MS, 120000).

-spec start(quorate_ct:context(), ns()) -> browser().
start(#{work := Work} = Context, Ns) ->
    [Program | Words] = [Word || Ns =/= own, Word <- [program("ip"), "netns", "exec", Ns]]
        ++ [program("chromedriver"), "--port=" ++ integer_to_list(?PORT)],
    _ = quorate_ct:process(Context, "chromedriver", Program, Words),
    true = quorate_ct:await(chromedriver, fun() ->
        element(1, get(Ns, ?PORT, "/status", [])) =:= 200
    end, ?ANSWER_MS),
    Args = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-sync",
            "--disable-background-networking", "--disable-component-update",
            "--disable-dev-shm-usage", "--no-proxy-server", "--hide-scrollbars",
            "--host-resolver-rules=MAP rebound.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
            %% These features, and drawing at full size, cost CPU time.
            "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,PreloadTopChromeWebUI",
            "--force-device-scale-factor=" ++ scale(), "--disable-extensions",
            "--window-size=1280,700", "--user-data-dir=" ++ filename:join(Work, "browser")
            | ["--no-sandbox" || os:cmd("id -u") =:= "0\n"]],
    Options = #{binary => text(program("chromium")), args => lists:map(fun text/1, Args)},
    Wanted = #{'goog:chromeOptions' => Options, 'goog:loggingPrefs' => #{browser => <<"SEVERE">>},
               acceptInsecureCerts => true, % of a test's own authority
               timeouts => #{script => ?ANSWER_MS}},
    #{<<"sessionId">> := Id} =
        driver(Ns, "POST", "/session", #{capabilities => #{alwaysMatch => Wanted}}),
    #{ns => Ns, session => "/session/" ++ binary_to_list(Id)}.

scale() ->
    case os:getenv("QUORATE_SCREENSHOTS") of
        false -> "0.5";
        _ -> "1"
    end.

program(Name) ->
    case os:find_executable(Name) of
        false -> ct:fail({not_installed, Name});
        Path -> Path
    end.

-spec stop(browser()) -> ok.
stop(#{ns := Ns, session := Session}) ->
    null = driver(Ns, "DELETE", Session, #{}),
    ok.

-spec open(browser(), iodata()) -> ok.
open(Browser, Url) ->
    null = post(Browser, "/url", #{url => text(Url)}),
    ok.

%% A real click on the first element of a CSS selector, once there is one. A refresh of the
%% page may replace or move the element just then, and the click is repeated.
-spec click(browser(), iodata()) -> ok.
click(#{ns := Ns, session := Session} = Browser, Selector) ->
    true = quorate_ct:await({click, Selector}, fun() ->
        Path = [Session, element_of(Browser, Selector), "/click"],
        element(1, request(Ns, ?PORT, "POST", Path, [], <<"{}">>)) =:= 200
    end, ?WAIT_MS),
    ok.

%% Replaces the text of a field, as by pasting.
-spec type(browser(), iodata(), unicode:chardata()) -> ok.
type(Browser, Selector, Text) ->
    _ = element_of(Browser, Selector),
    _ = run(Browser, "$(args[0]).select()", [text(Selector)]),
    _ = devtools(Browser, "Input.insertText", #{text => text(Text)}),
    ok.

%% Keys for whatever has the focus.
-spec press(browser(), string()) -> ok.
press(Browser, Keys) ->
    keys(Browser, [{Type, Key} || Key <- Keys, Type <- [keyDown, keyUp]]).

-spec press_shifted(browser(), char()) -> ok.
press_shifted(Browser, Key) ->
    keys(Browser, [{keyDown, ?SHIFT}, {keyDown, Key}, {keyUp, Key}, {keyUp, ?SHIFT}]).

keys(Browser, Moves) ->
    Actions = [#{type => atom_to_binary(Type), value => text([Key])} || {Type, Key} <- Moves],
    null = post(Browser, "/actions",
                #{actions => [#{type => <<"key">>, id => <<"keys">>, actions => Actions}]}),
    ok.

element_of(Browser, Selector) ->
    [Id] = maps:values(await(Browser, "$(args[0])", [text(Selector)])),
    ["/element/", Id].

%% The value of an expression of JavaScript. It has `args', `$(selector)' for an element, and
%% `texts(selector)' for the texts of all such elements.
-spec run(browser(), unicode:chardata(), [term()]) -> term().
run(Browser, Expression, Args) ->
    post(Browser, "/execute/sync",
         #{script => text([prelude(), "return ", Expression]), args => Args}).

prelude() ->
    "const args = arguments, $ = (s) => document.querySelector(s),"
    "texts = (s) => [...document.querySelectorAll(s)].map((e) => e.textContent);".

-spec texts(browser(), iodata()) -> [binary()].
texts(Browser, Selector) ->
    run(Browser, "texts(args[0])", [text(Selector)]).

-spec await(browser(), unicode:chardata()) -> term().
await(Browser, Expression) ->
    await(Browser, Expression, []).

%% Until the expression, which may use `await', is truthy; returns its value.
-spec await(browser(), unicode:chardata(), [term()]) -> term().
await(Browser, Expression, Args) ->
    Script = ["(async () => { for (let i = 0; i < ", integer_to_list(?WAIT_MS div 25), "; i++) {"
              "const value = ", Expression, "; if (value) return value;"
              "await new Promise((resume) => setTimeout(resume, 25)); } })()"],
    case run(Browser, Script, Args) of
        null ->
            ct:pal("the page:~n~ts~nthe focus: ~ts~n~p",
                   [run(Browser, "document.body.innerText", []),
                    run(Browser, "document.activeElement.outerHTML.slice(0, 200)", []),
                    errors(Browser)]),
            ct:fail({waited_in_vain_for, text(Expression), Args});
        Value ->
            Value
    end.

-spec hide(browser()) -> ok.
hide(Browser) ->
    #{} = post(Browser, "/window/minimize", #{}),
    true = await(Browser, "document.hidden"),
    ok.

-spec show(browser()) -> ok.
show(Browser) ->
    #{} = post(Browser, "/window/rect", #{width => 1280, height => 700}),
    true = await(Browser, "!document.hidden"),
    ok.

%% A screen of this width, and the system's preference for `light' or `dark'.
-spec emulate(browser(), pos_integer(), light | dark) -> ok.
emulate(Browser, Width, Scheme) ->
    _ = devtools(Browser, "Emulation.setDeviceMetricsOverride",
                 #{width => Width, height => 800, deviceScaleFactor => 1, mobile => false}),
    Feature = #{name => <<"prefers-color-scheme">>, value => atom_to_binary(Scheme)},
    _ = devtools(Browser, "Emulation.setEmulatedMedia", #{features => [Feature]}),
    ok.

%% Of the whole page, as PNG.
-spec screenshot(browser(), file:filename()) -> ok.
screenshot(Browser, File) ->
    [Width, Height] = run(Browser, "[innerWidth, Math.min(1800, document.body.scrollHeight)]", []),
    Clip = #{x => 0, y => 0, width => Width, height => Height, scale => 1},
    #{<<"data">> := Data} = devtools(Browser, "Page.captureScreenshot",
                                     #{captureBeyondViewport => true, clip => Clip}),
    file:write_file(File, base64:decode(Data)).

%% Exceptions and violations of the content security policy since the last call; not requests
%% that failed.
-spec errors(browser()) -> [binary()].
errors(Browser) ->
    [Message || #{<<"message">> := Message, <<"source">> := Source}
                    <- post(Browser, "/se/log", #{type => <<"browser">>}),
                Source =/= <<"network">>].

-spec devtools(browser(), string(), map()) -> map().
devtools(Browser, Command, Params) ->
    post(Browser, "/goog/cdp/execute", #{cmd => text(Command), params => Params}).

post(#{ns := Ns, session := Session}, Path, Body) ->
    driver(Ns, "POST", [Session, Path], Body).

driver(Ns, Method, Path, Body) ->
    case request(Ns, ?PORT, Method, Path, [], iolist_to_binary(json(Body))) of
        {200, _, Answer} -> maps:get(<<"value">>, ct_json:decode(Answer));
        Other -> ct:fail({webdriver, Path, Other})
    end.

%% A request to the loopback of a namespace, without the browser. `Fields' may replace `Host'.
-spec get(ns(), inet:port_number(), iodata(), [{string(), iodata()}]) ->
          {100..599, #{binary() => binary()}, binary()} | {error, term()}.
get(Ns, Port, Path, Fields) ->
    request(Ns, Port, "GET", Path, Fields, <<>>).

-spec post(ns(), inet:port_number(), iodata(), [{string(), iodata()}]) ->
          {100..599, #{binary() => binary()}, binary()} | {error, term()}.
post(Ns, Port, Path, Fields) ->
    request(Ns, Port, "POST", Path, Fields, <<>>).

request(Ns, Port, Method, Path, Fields, Body) ->
    Options = [binary, {active, false}, {packet, http_bin}
               | [{netns, "/run/netns/" ++ Ns} || Ns =/= own]],
    All = Fields ++ [{"Host", "127.0.0.1"} || not lists:keymember("Host", 1, Fields)]
          ++ [{"Content-Length", integer_to_list(byte_size(Body))}],
    case gen_tcp:connect({127, 0, 0, 1}, Port, Options) of
        {ok, Socket} ->
            ok = gen_tcp:send(Socket, [Method, " ", Path, " HTTP/1.1\r\n",
                                       [[N, ": ", V, "\r\n"] || {N, V} <- All], "\r\n", Body]),
            {ok, {http_response, _, Status, _}} = gen_tcp:recv(Socket, 0, ?ANSWER_MS),
            #{<<"content-length">> := Size} = Head = head(Socket, #{}),
            ok = inet:setopts(Socket, [{packet, raw}]),
            {ok, Answer} = gen_tcp:recv(Socket, binary_to_integer(Size), ?ANSWER_MS),
            ok = gen_tcp:close(Socket),
            {Status, Head, Answer};
        {error, _} = Error ->
            Error
    end.

head(Socket, Head) ->
    case gen_tcp:recv(Socket, 0, ?ANSWER_MS) of
        {ok, {http_header, _, _, Key, Text}} -> head(Socket, Head#{string:lowercase(Key) => Text});
        {ok, http_eoh} -> Head
    end.

text(Characters) ->
    unicode:characters_to_binary(Characters).

json(Map) when is_map(Map) ->
    [${, lists:join($,, [[json(atom_to_binary(K)), $:, json(V)] || {K, V} <- maps:to_list(Map)]),
     $}];
json(List) when is_list(List) ->
    [$[, lists:join($,, lists:map(fun json/1, List)), $]];
json(Text) when is_binary(Text) ->
    [$", [if C < 32; C =:= $"; C =:= $\\ -> io_lib:format("\\u~4.16.0b", [C]); true -> C end
          || <<C>> <= Text], $"];
json(Other) when is_integer(Other); is_boolean(Other) ->
    io_lib:format("~w", [Other]).
