// Who may do what, and who has done what: the users, and the newest lines of the audit stream.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { AuditEvent, AuditStream } from "../answers";
import { get, post, request } from "../api";
import { type WithBytes, bytesOf, toText } from "../bytes";
import { clock, commandLine, count } from "../format";
import { wordsOf } from "../keys/line";
import { useLoaded } from "../loading";
import { Badge, Card, Pager, Shown, Table } from "../parts/basics";
import { Dialog, useDialog } from "../parts/dialog";
import { Form, type Input } from "../parts/form";
import { Await, Empty, MissingNodes } from "../parts/states";

type User = WithBytes<"name" | "rules"> & { on: boolean; needs_password: boolean; passwords: number };

const ROWS_IN_PAGE = 15;
const RULES: Input = { label: "Rules", hint: "~shop:* +@read +@write -@dangerous -function" };
const PASSWORD: Input = { label: "New password", type: "password" };

function Users(): VNode {
  const answer = useLoaded((signal) => get<{ users: User[] }>("/users", { signal }), []);
  const [first, setFirst] = useState(0);
  const [verdict, setVerdict] = useState("");
  const [dialog, open] = useDialog();
  const save = async (verb: string, name: string, rules: string, password: string): Promise<void> => {
    const words = rules.split(/\s+/).filter((rule) => rule !== "");
    await post(`/users/${verb}`, { name, rules: password === "" ? words : [...words, `>${password}`] });
    setVerdict("");
    answer.reload();
  };
  const test = async (name: string, line: string): Promise<void> => {
    const response = await request("POST", "/users/test", {
      body: JSON.stringify({ name, command: wordsOf(line).map(toText) }),
    });
    const { allowed, reason } = (await response.json()) as { allowed: boolean; reason: string };
    setVerdict(allowed ? `${name} may run ${line}` : `${name} may not run ${line}. ${reason}`);
  };
  const create = (close: () => void): VNode => (
    <Form
      title="New user"
      inputs={[{ label: "Name" }, RULES, PASSWORD]}
      run={(name, rules, password) => save("create", name.trim(), `on ${rules}`, password)}
      close={close}
    />
  );
  const actions = (name: string): VNode[] => {
    const dialogs: Record<string, (close: () => void) => VNode> = {
      "Test…": (close) => (
        <Form
          title={`Test ${name}`}
          verb="Test"
          inputs={[{ label: "Command", hint: "GET shop:1" }]}
          run={(line) => test(name, line)}
          close={close}
        />
      ),
      "Change…": (close) => (
        <Form
          title={`Change ${name}`}
          inputs={[RULES, PASSWORD]}
          run={(rules, password) => save("change", name, rules, password)}
          close={close}
        >
          <p>
            Both are added to what the user has. The rule <code>resetpass</code> drops the old passwords, and{" "}
            <code>off</code> bars logins.
          </p>
        </Form>
      ),
      "Remove…": (close) => (
        <Dialog
          title={`Remove ${name}`}
          verb="Remove"
          isDangerous
          command={commandLine("fluxctl", "user", "remove", name)}
          run={() => post("/users/remove", { name }).then(answer.reload)}
          close={close}
        />
      ),
    };
    return Object.entries(dialogs).map(([label, make]) => (
      <button class="quiet" disabled={name === "default" && label === "Remove…"} onClick={() => open(make)}>
        {label}
      </button>
    ));
  };
  const login = (user: User): VNode => {
    if (!user.on) return <Badge>off</Badge>;
    return user.needs_password ? <>{count(user.passwords, "password")}</> : <Badge tone="warning">no password</Badge>;
  };
  const row = (user: User): VNode => (
    <tr>
      <th class="wraps">
        <Shown bytes={bytesOf(user, "name") ?? ""} most={40} />
      </th>
      <td>{login(user)}</td>
      <td class="wraps">
        <Shown bytes={bytesOf(user, "rules") ?? ""} most={400} />
      </td>
      <td class="number">{user.name !== undefined && actions(user.name)}</td>
    </tr>
  );
  const tools = (
    <>
      <Pager first={first} size={ROWS_IN_PAGE} total={answer.value?.users.length ?? 0} go={setFirst} />
      <button onClick={() => open(create)}>New user…</button>
    </>
  );
  return (
    <Card title="Users" tools={tools}>
      {verdict !== "" && (
        <p class="failure notice" role="status">
          {verdict}
        </p>
      )}
      <Await data={answer}>
        {({ users }) => (
          <Table heads={["User", "Login", "Rules", ""]}>{users.slice(first, first + ROWS_IN_PAGE).map(row)}</Table>
        )}
      </Await>
      {dialog}
    </Card>
  );
}

function Audit(): VNode {
  const stream = useLoaded((signal) => get<AuditStream>("/cluster/audit", { signal }), [], 3000);
  const [first, setFirst] = useState(0);
  const row = (event: AuditEvent): VNode => (
    <tr>
      <td title={event.time}>{clock(event.time_ms)}</td>
      <th>{event.user}</th>
      <td>
        {event.address}{" "}
        <span class="aside">
          {event.door} at {event.node}
        </span>
      </td>
      <td class="wraps">
        <code>
          <strong>{event.action}</strong> {event.details}
        </code>{" "}
        {event.count > 1 && <Badge>{count(event.count, "time")}</Badge>}
      </td>
      <td class="wraps">{event.outcome === "ok" ? <Badge tone="good">ok</Badge> : event.outcome}</td>
    </tr>
  );
  return (
    <Card
      title="Audit"
      tools={<Pager first={first} size={ROWS_IN_PAGE} total={stream.value?.events.length ?? 0} go={setFirst} />}
    >
      <Await data={stream}>
        {({ events, missing_nodes }) => (
          <>
            <MissingNodes names={missing_nodes} />
            {events.length === 0 ? (
              <Empty title="No line since the nodes have started" />
            ) : (
              <Table heads={["Time", "User", "From", "Act", "Outcome"]}>
                {events.slice(first, first + ROWS_IN_PAGE).map(row)}
              </Table>
            )}
          </>
        )}
      </Await>
    </Card>
  );
}

export function Access(): VNode {
  return (
    <>
      <Users />
      <Audit />
    </>
  );
}
