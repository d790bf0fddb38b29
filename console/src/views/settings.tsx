// The settings of all nodes, and the values that the cluster keeps for them.
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { Diagnosis, SettingList, SettingState } from "../answers";
import { get, post } from "../api";
import { fromText } from "../bytes";
import { commandLine } from "../format";
import { useLoaded } from "../loading";
import { Badge, Card, Shown, Table } from "../parts/basics";
import { useDialog } from "../parts/dialog";
import { Form } from "../parts/form";
import { Await, MissingNodes } from "../parts/states";

const ALL_NODES = "all nodes";

export function Settings({ diagnosis }: { diagnosis: Diagnosis }): VNode {
  const list = useLoaded((signal) => get<SettingList>("/cluster/settings", { signal }), [], 2000);
  const [showsAll, setShowsAll] = useState(false);
  const [dialog, open] = useDialog();
  const nodes = diagnosis.cluster.nodes.filter((node) => node.state !== "removed");
  const change = (verb: "set" | "reset", { name, value, source, changes, nodes: [first] }: SettingState): void => {
    const scope = {
      label: "For",
      choices: [ALL_NODES, ...nodes.map((node) => node.name)],
      value: source === "node" ? first : ALL_NODES,
    };
    const run = (node: string, text?: string): Promise<void> =>
      post(`/cluster/setting/${verb}`, { name, value: text, node: nodes.find((each) => each.name === node)?.id }).then(
        list.reload,
      );
    const command = (node: string, ...text: string[]): string =>
      commandLine("fluxctl", "setting", verb, name, ...text, ...(node === ALL_NODES ? [] : ["--node", node]));
    const inputs = verb === "set" ? [scope, { label: "Value", value }] : [scope];
    const title = verb === "set" ? "Set" : "Reset";
    open((close) => (
      <Form title={`${title} ${name}`} verb={title} inputs={inputs} run={run} command={command} close={close}>
        <p>
          It takes effect {changes === "live" ? "at once" : "at a node's next start"}, unless a flag or a variable of
          that node sets it.
        </p>
      </Form>
    ));
  };
  const row = (setting: SettingState): VNode => (
    <tr>
      <th class="mono">{setting.name}</th>
      <td class="wraps">
        <Shown bytes={fromText(setting.value)} most={80} />
      </td>
      <td>
        {setting.source === "default" ? (
          <span class="aside">default</span>
        ) : (
          <Badge tone="notice">{setting.source}</Badge>
        )}
      </td>
      <td>{setting.changes}</td>
      <td class="wraps">
        {setting.nodes.length === nodes.length ? "all" : setting.nodes.join(", ")}{" "}
        {setting.differs && <Badge tone="warning">differs</Badge>} <span class="aside">{setting.note}</span>
      </td>
      <td class="number">
        {(["cluster", "node"].includes(setting.source) || setting.note !== "") && (
          <button class="quiet" onClick={() => change("reset", setting)}>
            Reset…
          </button>
        )}
        {setting.changes !== "" && (
          <button class="quiet" onClick={() => change("set", setting)}>
            Set…
          </button>
        )}
      </td>
    </tr>
  );
  const tools = (
    <label class="switch">
      <input type="checkbox" checked={showsAll} onChange={() => setShowsAll(!showsAll)} /> also those that the cluster
      cannot store
    </label>
  );
  return (
    <Card title="Settings" tools={tools}>
      <Await data={list}>
        {({ settings, missing_nodes }) => (
          <>
            <MissingNodes names={missing_nodes} />
            <Table heads={["Setting", "Value", "From", "Changes", "Nodes", ""]}>
              {settings.filter((each) => showsAll || each.changes !== "").map(row)}
            </Table>
          </>
        )}
      </Await>
      {dialog}
    </Card>
  );
}
