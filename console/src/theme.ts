// Light or dark: as the system has it, until the user chooses.
import { useEffect, useState } from "preact/hooks";

type Theme = "light" | "dark";

const CHOICE = "fluxkv-theme";
const CHANGED = "fluxkv-theme-changed";
const system = matchMedia("(prefers-color-scheme: dark)");

const current = (): Theme => (localStorage.getItem(CHOICE) ?? (system.matches ? "dark" : "light")) as Theme;

function apply(): void {
  document.documentElement.dataset.theme = current();
  dispatchEvent(new Event(CHANGED));
}

export function followTheme(): void {
  system.addEventListener("change", apply);
  apply();
}

export function toggleTheme(): void {
  localStorage.setItem(CHOICE, current() === "dark" ? "light" : "dark");
  apply();
}

/** For drawings on a canvas, which style sheets do not reach. */
export function useTheme(): Theme {
  const [theme, setTheme] = useState(current);
  useEffect(() => {
    const update = (): void => setTheme(current());
    addEventListener(CHANGED, update);
    return () => removeEventListener(CHANGED, update);
  }, []);
  return theme;
}

export const color = (name: string): string => getComputedStyle(document.body).getPropertyValue(`--${name}`);

/** The name of a node's colour, the same in all views. */
export const colorOfNode = (id: number): string => `series-${String((id + 7) % 8)}`;
