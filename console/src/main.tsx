// The frame around all views: the login, the navigation, and the state of the cluster.
import "uplot/dist/uPlot.min.css";
import "./styles/base.css";
import "./styles/parts.css";
import "./styles/views.css";
import { type VNode, render } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { Diagnosis } from "./answers";
import { LOGIN_NEEDED, forgetLogin, get, hasLogin, hasStatus } from "./api";
import { type Bytes, type WithBytes, bytesOf } from "./bytes";
import { clock } from "./format";
import { CommandLine } from "./keys/command_line";
import { Search } from "./keys/indexes";
import { Keys } from "./keys/keys";
import { Tail } from "./keys/tail";
import { type Loaded, useLoaded } from "./loading";
import { Icon, Shown } from "./parts/basics";
import { Await, Empty } from "./parts/states";
import { type Route, address, useRoute } from "./route";
import { followTheme, toggleTheme } from "./theme";
import { Access } from "./views/access";
import { Etcd, isStore } from "./views/etcd";
import { Findings } from "./views/findings";
import { Login } from "./views/login";
import { Operations } from "./views/operations";
import { Overview, TONE_OF_STATE } from "./views/overview";
import { Settings } from "./views/settings";
import { Shards } from "./views/shards";
import { Usage } from "./views/usage";

const VIEWS = [
  "Overview",
  "Findings",
  "Shards",
  "Keys",
  "Search",
  "Changes",
  "Command",
  "Usage",
  "etcd",
  "Operations",
  "Settings",
  "Access",
];

// With a second for a silent node, the loss of a node shows within three seconds.
const DIAGNOSIS_EVERY_MS = 1500;
const DIAGNOSIS_TIMEOUT_MS = 3000;

/** The views of keys also work for a user who may not see the cluster. */
function View({ route, diagnosis }: { route: Route; diagnosis: Loaded<Diagnosis> }): VNode {
  const { view, query } = route;
  // A node that has started without a quorum knows none, not even the default one.
  const keyspaces = diagnosis.value?.cluster.keyspaces.length
    ? diagnosis.value.cluster.keyspaces.filter(({ name }) => !isStore(name))
    : undefined;
  if (view === "keys") return <Keys query={query} keyspaces={keyspaces} />;
  if (view === "search") return <Search query={query} keyspaces={keyspaces} />;
  if (view === "changes") return <Tail query={query} keyspaces={keyspaces} />;
  if (view === "command") return <CommandLine query={query} keyspaces={keyspaces} />;
  if (view === "usage") return <Usage query={query} keyspaces={keyspaces} />;
  if (view === "etcd") return <Etcd query={query} />;
  if (view === "access") return <Access />;
  const isOutdated = diagnosis.value !== undefined && hasStatus(diagnosis.error, 0);
  return (
    <Await data={isOutdated ? { ...diagnosis, error: undefined } : diagnosis}>
      {(value) => {
        if (view === "findings") return <Findings findings={value.findings} />;
        if (keyspaces === undefined && (view === "shards" || view === "operations")) {
          return (
            <section class="card">
              <Empty title="This node does not know the cluster yet">
                <p>It has started without a quorum. Its data is on its disk, and shows here once a quorum is back.</p>
              </Empty>
            </section>
          );
        }
        if (view === "shards") return <Shards query={query} diagnosis={value} refresh={diagnosis.reload} />;
        if (view === "operations") return <Operations diagnosis={value} />;
        if (view === "settings") return <Settings diagnosis={value} />;
        if (view === "overview") return <Overview query={query} diagnosis={value} />;
        return <Empty title="There is no such page" />;
      }}
    </Await>
  );
}

function LostContact({ last }: { last: Diagnosis }): VNode {
  const others = last.cluster.nodes.filter(
    (node) => node.id !== last.node_id && node.state !== "removed" && /^[\w.:[\]-]+$/.test(node.http_address),
  );
  return (
    <div class="failure critical" role="alert">
      <p>
        <strong>The node that serves this page does not answer.</strong> The page shows how it was at{" "}
        {clock(last.now_ms)}, and keeps trying. {others.length > 0 && "Other nodes have the console too:"}
        {others.slice(0, 8).map((node) => (
          <>
            {" "}
            <a href={`${location.protocol}//${node.http_address}/console/${location.hash}`}>{node.name}</a>
          </>
        ))}
      </p>
    </div>
  );
}

function Console({ user, changeUser }: { user: Bytes; changeUser: () => void }): VNode {
  const found = useRoute();
  const diagnosis = useLoaded(
    (signal) => get<Diagnosis>("/cluster/findings", { signal, timeoutMs: DIAGNOSIS_TIMEOUT_MS }),
    [],
    DIAGNOSIS_EVERY_MS,
  );
  const route = { ...found, view: found.view || (hasStatus(diagnosis.error, 403) ? "keys" : "overview") };
  const last = diagnosis.value;
  const isOutdated = last !== undefined && hasStatus(diagnosis.error, 0);
  const urgent = last?.findings.filter((finding) => finding.severity !== "notice").length ?? 0;
  const hasStore = last?.cluster.keyspaces.some((keyspace) => isStore(keyspace.name)) ?? false;
  const name = VIEWS.find((each) => each.toLowerCase() === route.view);
  useEffect(() => {
    document.title = `${name ?? "Console"} · FluxKV`;
  }, [name]);
  return (
    <>
      <header class="top">
        <a class="brand" href="#/">
          <img src="icon.svg" alt="" /> FluxKV
        </a>
        <nav aria-label="Views">
          {VIEWS.filter((each) => each !== "etcd" || hasStore).map((each) => (
            <a href={address(each.toLowerCase())} aria-current={each === name ? "page" : undefined}>
              {each}
              {each === "Findings" && urgent > 0 && <span class="counter">{urgent}</span>}
            </a>
          ))}
        </nav>
        <div class="tools">
          {last !== undefined && (
            <a class={`badge ${isOutdated ? "plain" : TONE_OF_STATE[last.state]}`} href="#/" title={last.summary}>
              {isOutdated ? "unknown" : last.state}
            </a>
          )}
          <span class="user">
            <Shown bytes={user} most={24} />
          </span>
          <button class="quiet" onClick={changeUser}>
            {hasLogin() ? "Log out" : "Log in"}
          </button>
          <button class="quiet" aria-label="Switch between light and dark" onClick={toggleTheme}>
            <Icon name="theme" />
          </button>
        </div>
      </header>
      <main class={isOutdated ? "outdated" : ""}>
        {isOutdated && <LostContact last={last} />}
        {!isOutdated && last?.state === "unavailable" && !["overview", "findings"].includes(route.view) && (
          <div class="failure critical" role="alert">
            <p>
              {last.summary} <a href="#/findings">See why</a>
            </p>
          </div>
        )}
        <View route={route} diagnosis={diagnosis} />
      </main>
    </>
  );
}

function App(): VNode {
  const [logins, setLogins] = useState(0);
  const [needsLogin, setNeedsLogin] = useState(false);
  const user = useLoaded((signal) => get<WithBytes<"name">>("/whoami", { signal }), [logins]);
  useEffect(() => {
    const ask = (): void => setNeedsLogin(true);
    addEventListener(LOGIN_NEEDED, ask);
    return () => removeEventListener(LOGIN_NEEDED, ask);
  }, []);
  const restart = (): void => {
    setNeedsLogin(false);
    setLogins(logins + 1);
  };
  const changeUser = (): void => {
    if (!hasLogin()) return setNeedsLogin(true);
    forgetLogin();
    restart();
  };
  if (needsLogin) return <Login done={restart} />;
  if (user.value !== undefined) return <Console user={bytesOf(user.value, "name") ?? ""} changeUser={changeUser} />;
  return (
    <main>
      <Await data={user}>{() => <></>}</Await>
    </main>
  );
}

followTheme();
render(<App />, document.body);
