import type { VNode } from "preact";
import type { Finding } from "../answers";
import { Badge, Card, Command, Icon } from "../parts/basics";
import { Empty } from "../parts/states";

export function FindingItem({ finding }: { finding: Finding }): VNode {
  return (
    <li class={`finding ${finding.severity}`}>
      <span class="sign">
        <Icon name={finding.severity} />
      </span>
      <div>
        <h3>
          {finding.title} <Badge tone={finding.severity}>{finding.severity}</Badge>
        </h3>
        <p>{finding.cause}</p>
        <Command text={finding.command} />
      </div>
    </li>
  );
}

export function Findings({ findings }: { findings: Finding[] }): VNode {
  return (
    <Card title="Findings" tools={<code class="aside">fluxctl doctor</code>}>
      {findings.length === 0 ? (
        <Empty title="Nothing needs attention">
          <p>Copies, backups, disks, memory, lag, streams, certificates and versions are all as they should be.</p>
        </Empty>
      ) : (
        <ol class="findings">
          {findings.map((finding) => (
            <FindingItem finding={finding} />
          ))}
        </ol>
      )}
    </Card>
  );
}
