// Requests to the edge's API.

export const edge = new URL("..", import.meta.url);

// unreachable is the message of a request that got no response.
export const unreachable = "The edge did not respond.";

// send calls the edge's API and returns the response. On an error status it throws an Error with that status.
export async function send(method, path, body, headers = body ? { "Content-Type": "application/json" } : {}) {
  const response = await fetch(new URL(path, edge), { method, headers, body: body && JSON.stringify(body) })
    .catch(() => Promise.reject(new Error(unreachable)));
  if (response.ok) return response;
  const problem = await response.json().catch(() => null);
  const message = problem?.detail ?? problem?.title ?? `The edge responded with status ${response.status}.`;
  throw Object.assign(new Error(message), { status: response.status });
}

// request is like send, but returns the body as parsed JSON or as text.
export async function request(method, path, body) {
  const response = await send(method, path, body);
  return response.headers.get("Content-Type")?.includes("json") ? response.json() : response.text();
}

// countCalls asks the queue how many calls of a function are in a state. A bulk action that has counted as its
// parameter touches no other calls, however long the operator takes to confirm it.
export async function countCalls(name, state) {
  const query = new URLSearchParams({ function: name, state, count: true, limit: 1 });
  const { headers } = await send("GET", `async-calls?${query}`);
  const counted = headers.get("SlimFaas-Counted");
  if (!counted) throw new Error("The queue runs an older release. Finish its upgrade, or use the command line.");
  return { count: Number(headers.get("SlimFaas-Count")), counted };
}

const throttleMs = 1000;

// throttle returns a function that calls load immediately, but at most once a second.
export function throttle(load) {
  let busy = false;
  let pending = false;
  const refresh = async () => {
    if (busy) {
      pending = true;
      return;
    }
    busy = true;
    pending = false;
    await load();
    await new Promise((done) => setTimeout(done, throttleMs));
    busy = false;
    if (pending) refresh();
  };
  return refresh;
}
