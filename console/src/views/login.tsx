import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { forgetLogin, get, hasStatus, setLogin } from "../api";
import { asError } from "../loading";
import { Failure } from "../parts/states";

export function Login({ done }: { done: () => void }): VNode {
  const [error, setError] = useState<Error>();
  const [isBusy, setBusy] = useState(false);
  const submit = (event: Event): void => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    setLogin((form.get("user") as string) || "default", form.get("password") as string);
    setBusy(true);
    get("/whoami").then(done, (thrown: unknown) => {
      forgetLogin();
      setBusy(false);
      setError(hasStatus(thrown, 401) ? new Error("the user or the password is wrong") : asError(thrown));
    });
  };
  return (
    <main class="login">
      <form class="card" onSubmit={submit}>
        <h1 class="brand">
          <img src="icon.svg" alt="" /> FluxKV
        </h1>
        <p class="aside">Log in as a user of the cluster. The console has exactly that user's rights.</p>
        <label>
          User
          <input name="user" placeholder="default" autocomplete="username" autocapitalize="off" />
        </label>
        <label>
          Password
          <input name="password" type="password" autocomplete="current-password" />
        </label>
        {error !== undefined && <Failure error={error} />}
        <button class="primary" aria-busy={isBusy}>
          Log in
        </button>
      </form>
    </main>
  );
}
