// The tree of keys. Only the rows in sight are elements of the page.
import type { VNode } from "preact";
import { useMemo, useRef, useState } from "preact/hooks";
import { type Bytes, fromText } from "../bytes";
import { count } from "../format";
import { Badge, Icon, Shown } from "../parts/basics";
import { go } from "../route";
import { FOLDER_ENTRIES_MAX, type Folder, type Row } from "./folders";
import type { Scan } from "./scan";
import { searchFor } from "./search";

const ROW_HEIGHT = 28;
const ROWS_DRAWN = 80;
// A tree with so few keys is open at first.
const FEW_KEYS = 30;

function Label({ row }: { row: Row }): VNode {
  const name = (bytes: Bytes): VNode => (
    <Shown bytes={bytes.length > row.parent.prefix.length ? bytes.slice(row.parent.prefix.length) : bytes} most={120} />
  );
  if (row.kind === "folder") {
    return (
      <>
        <Icon name="open" />
        {name(row.folder.prefix)}
        <span class="aside">{count(row.folder.count)}</span>
      </>
    );
  }
  if (row.kind === "key") {
    const type = row.parent.keys.get(row.key);
    return (
      <>
        {name(row.key)}
        {type !== undefined && <Badge>{type}</Badge>}
      </>
    );
  }
  const isFull = Math.max(row.parent.keys.size, row.parent.folders.size) === FOLDER_ENTRIES_MAX;
  const advice = row.depth === 0 || isFull ? "search to see them" : "open this folder alone";
  return <em>{`${count(row.parent.unlisted)} more keys: ${advice}`}</em>;
}

export function KeyTree({ scan, chosen }: { scan: Scan; chosen: Bytes | undefined }): VNode {
  const { tree } = scan;
  const view = useRef<HTMLDivElement>(null);
  const [toggled, setToggled] = useState(new Map<Bytes, boolean>());
  const [top, setTop] = useState(0);
  const [active, setActive] = useState(0);
  const rows = useMemo(() => {
    const isOpen = (folder: Folder): boolean =>
      toggled.get(folder.prefix) ?? (tree.root.count <= FEW_KEYS || chosen?.startsWith(folder.prefix) === true);
    return tree.rows(isOpen);
  }, [tree, scan.pages, toggled, chosen]);

  const setOpen = (folder: Folder, isOpen: boolean): void => setToggled(new Map(toggled).set(folder.prefix, isOpen));
  const choose = (row: Row): void => {
    if (row.kind === "folder") return setOpen(row.folder, !row.isOpen);
    if (row.kind === "unlisted") return go({ search: fromText(searchFor(row.parent.prefix)) });
    // The folders that were open for the last key stay so, or the rows would jump.
    const open = rows.flatMap((each) => (each.kind === "folder" && each.isOpen ? [each.folder.prefix] : []));
    setToggled(new Map([...toggled, ...open.map((prefix): [Bytes, boolean] => [prefix, true])]));
    go({ key: row.key, offset: undefined, as: undefined });
  };
  const moveTo = (place: number): void => {
    const to = Math.max(0, Math.min(rows.length - 1, place));
    setActive(to);
    if (view.current === null) return;
    const lowest = (to + 1) * ROW_HEIGHT - view.current.clientHeight;
    view.current.scrollTop = Math.max(lowest, Math.min(view.current.scrollTop, to * ROW_HEIGHT));
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    const row = rows[active];
    if (row === undefined) return moveTo(0);
    const steps: Partial<Record<string, number>> = {
      ArrowDown: 1,
      ArrowUp: -1,
      PageDown: 15,
      PageUp: -15,
      End: rows.length,
      Home: -rows.length,
    };
    const step = steps[event.key];
    if (step !== undefined) moveTo(active + step);
    else if (event.key === "Enter" || event.key === " ") choose(row);
    else if (event.key === "ArrowRight" && row.kind === "folder") setOpen(row.folder, true);
    else if (event.key === "ArrowLeft" && row.kind === "folder" && row.isOpen) setOpen(row.folder, false);
    else if (event.key === "ArrowLeft" && row.depth > 0) {
      moveTo(rows.findIndex((each) => each.kind === "folder" && each.folder === row.parent));
    } else return;
    event.preventDefault();
  };

  const first = Math.max(0, Math.floor(top / ROW_HEIGHT) - 10);
  return (
    <div
      ref={view}
      class="tree"
      role="tree"
      aria-label="Keys"
      aria-activedescendant={`row-${String(active)}`}
      tabIndex={0}
      onScroll={(event) => setTop(event.currentTarget.scrollTop)}
      onKeyDown={onKeyDown}
    >
      <div style={{ height: `${String(rows.length * ROW_HEIGHT)}px`, paddingTop: `${String(first * ROW_HEIGHT)}px` }}>
        {rows.slice(first, first + ROWS_DRAWN).map((row, i) => (
          <div
            id={`row-${String(first + i)}`}
            class={`row ${row.kind} ${first + i === active ? "active" : ""}`}
            role="treeitem"
            aria-level={row.depth + 1}
            aria-expanded={row.kind === "folder" ? row.isOpen : undefined}
            aria-selected={row.kind === "key" && row.key === chosen}
            style={{ paddingLeft: `${String(row.depth * 16 + (row.kind === "folder" ? 6 : 26))}px` }}
            onClick={() => {
              setActive(first + i);
              choose(row);
            }}
          >
            <Label row={row} />
          </div>
        ))}
      </div>
    </div>
  );
}
