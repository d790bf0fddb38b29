// Numbers, times and commands as text.

const rounded = (value: number): string => String(Number(value.toPrecision(value >= 1000 ? 4 : 3)));

export function count(value: number, noun?: string): string {
  const number = value.toLocaleString("en-US");
  return noun === undefined ? number : `${number} ${noun}${value === 1 ? "" : "s"}`;
}

export function shortCount(value: number): string {
  return value >= 1e6 ? `${rounded(value / 1e6)}M` : value >= 1e3 ? `${rounded(value / 1e3)}k` : rounded(value);
}

export function size(bytes: number): string {
  const power = Math.max(0, Math.min(4, Math.floor(Math.log2(bytes) / 10)));
  return `${rounded(bytes / 1024 ** power)} ${["B", "KiB", "MiB", "GiB", "TiB"][power] ?? ""}`;
}

export function duration(millis: number): string {
  if (millis === 0) return "0";
  if (millis < 1) return `${rounded(millis * 1000)} µs`;
  if (millis < 1000) return `${rounded(millis)} ms`;
  if (millis < 10_000) return `${String(Math.round(millis / 100) / 10)} s`;
  const units: [number, string][] = [
    [86_400_000, "days"],
    [3_600_000, "h"],
    [60_000, "min"],
  ];
  const [length, name] = units.find(([unit]) => millis >= 2 * unit) ?? [1000, "s"];
  return `${count(Math.round(millis / length))} ${name}`;
}

export const micros = (value: number): string => duration(value / 1000);

const UNITS: Record<string, number> = { ms: 1, s: 1000, m: 60_000, min: 60_000, h: 3_600_000, d: 86_400_000 };

/** Reads "90s", "1h30m" or "2 days". A bare number counts seconds, as in EXPIRE. Null: it is no positive time. */
export function parseDuration(text: string): number | null {
  const compact = text.toLowerCase().replace(/\s/g, "").replace(/days?/, "d");
  let millis = 0;
  const rest = (/^[\d.]+$/.test(compact) ? `${compact}s` : compact).replace(
    /(\d+(?:\.\d+)?)(ms|min|s|m|h|d)/g,
    (_, number: string, unit: string) => {
      millis += Number(number) * (UNITS[unit] ?? 0);
      return "";
    },
  );
  return rest === "" && millis >= 1 && millis < Number.MAX_SAFE_INTEGER ? Math.round(millis) : null;
}

/** Reads "1000", "1,000", "64MiB" or "1.5 GB". A blank is 0. Throws if it is no amount. */
export function parseAmount(text: string): number {
  const found = /^(\d{1,3}(?:,\d{3})+|\d+(?:\.\d+)?)\s*(?:([kmgt])(i?))?b?$/i.exec(text.trim() || "0");
  const [, digits = "", unit = " ", binary] = found ?? [];
  const amount = Math.ceil(
    Number(digits.replaceAll(",", "")) * (binary ? 1024 : 1000) ** " kmgt".indexOf(unit.toLowerCase()),
  );
  if (found === null || !Number.isSafeInteger(amount))
    throw new Error(`"${text}" is no amount; write it as 5000 or 64MiB`);
  return amount;
}

/** In the browser's time zone, with the date unless it is today. */
export function clock(time: number | string): string {
  const date = new Date(time);
  const day = date.toDateString() === new Date().toDateString() ? "" : `${date.toLocaleDateString("sv")} `;
  return day + date.toLocaleTimeString("sv");
}

/** A command line, with each word quoted as a shell needs it. */
export function commandLine(...words: (string | number)[]): string {
  return words
    .map(String)
    .map((word) => (/^[\w.,:/=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`))
    .join(" ");
}
