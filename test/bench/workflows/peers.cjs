// SPDX-License-Identifier: Apache-2.0
// The workflows of ../calls/servers_flow.erl and their callers, for Restate and DBOS.
const assert = require("node:assert/strict");
const http = require("node:http");
const readline = require("node:readline");
const { randomUUID } = require("node:crypto");
const { setTimeout: sleep } = require("node:timers/promises");

const SERVICE_PORT = 9080;
const agent = new http.Agent({ keepAlive: true });

// A UUID of version 7, which begins with the time.
function orderedUUID() {
  const time = Date.now().toString(16).padStart(12, "0");
  return `${time.slice(0, 8)}-${time.slice(8)}-7${randomUUID().slice(15)}`;
}

// Returns the number of workflows. Like Quorate's callers, each finishes its last workflow.
async function run(work, callers, ms) {
  const began = performance.now();
  let count = 0;
  await Promise.all(Array.from({ length: callers }, async () => {
    while (performance.now() - began < ms) await work(count++);
  }));
  return count;
}

// Each line of the input asks for one run.
async function measure({ steps, approval }) {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const [name, callers, keys, ms] = line.split(" ");
    const newId = keys === "ordered" ? orderedUUID : randomUUID;
    const count = Number(name.replace("steps", ""));
    const work = name === "approval"
      ? async (turn) => assert.equal(await approval(newId(), turn), 3)
      : async (turn) => assert.equal(await steps(newId(), count, turn), count);
    console.log(`count ${await run(work, Number(callers), Number(ms))}`);
  }
  process.exit(0);
}

async function sum(count, step) {
  let total = 0;
  for (let i = 0; i < count; i++) total += await step(`step${i}`);
  return total;
}

function request(port, method, path, body) {
  const headers = body === undefined ? {} : { "content-type": "application/json" };
  return new Promise((resolve, reject) => {
    http.request({ host: "127.0.0.1", port, method, path, agent, headers }, (response) => {
      let text = "";
      response.on("data", (data) => (text += data));
      response.on("end", () =>
        response.statusCode < 300 ? resolve(text && JSON.parse(text))
          : reject(Object.assign(new Error(text), { status: response.statusCode })));
    }).on("error", reject).end(JSON.stringify(body));
  });
}

async function whenReady(action) {
  for (let attempt = 0; attempt < 600; attempt++) {
    try {
      return await action();
    } catch {
      await sleep(200);
    }
  }
  return action();
}

function service() {
  process.env.RESTATE_LOGGING = "ERROR";
  const { workflow, createEndpointHandler } = require("@restatedev/restate-sdk");
  const step = (context, name) => context.run(name, () => 1);
  const services = [
    workflow({ name: "steps", handlers: {
      run: (context, count) => sum(count, (name) => step(context, name)) } }),
    workflow({ name: "approval", handlers: {
      run: async (context) =>
        (await step(context, "ask")) + (await context.promise("answer")) + (await step(context, "pay")),
      approve: (context) => context.promise("answer").resolve(1) } }),
  ];
  require("node:http2").createServer(createEndpointHandler({ services })).listen(SERVICE_PORT, "127.0.0.1");
}

async function restate(nodes) {
  const call = (turn, ...rest) => request(8080 + (turn % nodes), ...rest);
  function steps(id, count, turn) {
    // While a partition changes its leader, Restate may answer that the workflow has started already.
    return call(turn, "POST", `/steps/${id}/run`, count).catch((error) =>
      error.status === 409 ? call(turn, "GET", `/restate/workflow/steps/${id}/attach`) : Promise.reject(error));
  }
  async function approval(id, turn) {
    await call(turn, "POST", `/approval/${id}/run/send`);
    const result = call(turn, "GET", `/restate/workflow/approval/${id}/attach`);
    await call(turn, "POST", `/approval/${id}/approve`);
    return result;
  }
  await whenReady(() => request(9070, "POST", "/deployments", { uri: `http://127.0.0.1:${SERVICE_PORT}` }));
  // Enough workflows to reach each node and each partition.
  await Promise.all(Array.from({ length: 200 }, (_, turn) => whenReady(() => steps(randomUUID(), 1, turn))));
  await measure({ steps, approval });
}

async function dbos(url) {
  const { DBOS } = require("@dbos-inc/dbos-sdk");
  const step = (name) => DBOS.runStep(async () => 1, { name });
  const steps = DBOS.registerWorkflow((count) => sum(count, step), { name: "steps" });
  const waiting = DBOS.registerWorkflow(
    async () => (await step("ask")) + (await DBOS.recv("answer", 600)) + (await step("pay")),
    { name: "approval" });
  async function approval(workflowID) {
    const handle = await DBOS.startWorkflow(waiting, { workflowID })();
    await DBOS.send(handle.workflowID, 1, "answer");
    return handle.getResult();
  }
  DBOS.setConfig({ name: "bench", systemDatabaseUrl: url, systemDatabasePoolSize: Number(process.env.SETTING),
                   logLevel: "error", runAdminServer: false, enableOTLP: false });
  await DBOS.launch();
  await measure({ steps: (id, count) => DBOS.withNextWorkflowID(id, () => steps(count)), approval });
}

({ service, restate, dbos })[process.argv[2]](process.argv[3]);
