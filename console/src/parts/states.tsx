// What a view shows in place of its data.
import type { ComponentChildren, VNode } from "preact";
import { RequestError, hasStatus } from "../api";
import type { Loaded } from "../loading";

export function Empty({ title, children }: { title: string; children?: ComponentChildren }): VNode {
  return (
    <div class="empty">
      <strong>{title}</strong>
      {children}
    </div>
  );
}

export function Loading(): VNode {
  return (
    <div class="loading" role="status" aria-label="Loading">
      <i />
      <i />
      <i />
    </div>
  );
}

const sentence = (text: string): string => text.charAt(0).toUpperCase() + text.slice(1).replace(/([^.])$/, "$1.");

export function Failure({ error, retry }: { error: Error; retry?: () => void }): VNode {
  const isUnknown = error instanceof RequestError && error.isUnknown;
  const isDenied = hasStatus(error, 403);
  const isOutage = hasStatus(error, 503, 504);
  return (
    <div class={`failure ${isDenied ? "notice" : "critical"}`} role="alert">
      <p>
        <strong>{isDenied ? "You may not do this. " : isOutage ? "The cluster cannot answer now. " : ""}</strong>
        {sentence(error.message.slice(0, 500))}
        {isUnknown && " A change may have taken effect; look before you repeat it."}
        {isOutage && (
          <>
            {" "}
            <a href="#/findings">See why</a>
          </>
        )}
      </p>
      {retry !== undefined && !isDenied && (
        <button type="button" onClick={retry}>
          Try again
        </button>
      )}
    </div>
  );
}

/** Shows the value, or what there is instead. An old value stays below a new error. */
export function Await<Value>({ data, children }: { data: Loaded<Value>; children: (value: Value) => VNode }): VNode {
  return (
    <>
      {data.error !== undefined && <Failure error={data.error} retry={data.reload} />}
      {data.value !== undefined ? children(data.value) : data.error === undefined && <Loading />}
    </>
  );
}

/** Says that a list lacks what these nodes know. */
export function MissingNodes({ names }: { names: string[] }): VNode {
  return names.length === 0 ? <></> : <p class="failure warning">These nodes have not answered: {names.join(", ")}.</p>;
}
