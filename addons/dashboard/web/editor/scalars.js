// Plain scalars as kubectl reads them (go-yaml v2, resolve.go): `0644` is octal, `yes` is true, a date is a string.
import { FAILSAFE_SCHEMA, Type } from "../vendor/js-yaml/js-yaml.js";

const NULL = /^(~|null|Null|NULL|)$/;
const TRUE = /^(y|Y|yes|Yes|YES|true|True|TRUE|on|On|ON)$/;
const FALSE = /^(n|N|no|No|NO|false|False|FALSE|off|Off|OFF)$/;
const INTEGER = /^([-+]?)(0x[\da-f]+|0o[0-7]+|0b[01]+|0[0-7]*|[1-9]\d*)$/i;
const FLOAT = /^[-+]?(\.\d+|\d+(\.\d*)?)(e[-+]?\d+)?$/i;
const NOT_FINITE = /^([-+]?\.(inf|Inf|INF)|\.(nan|NaN|NAN))$/;
const DATE = /^\d{4}-\d\d?-\d\d?($|[Tt ]\d)/;

/** @param {string} text */
function withoutSeparators(text) {
  return text.startsWith("_") ? text : text.replaceAll("_", "");
}

/**
 * Reads an integer of up to 64 bits, as a BigInt where a number would round it.
 * @param {string} text
 */
function integer(text) {
  const [, sign, digits] = INTEGER.exec(withoutSeparators(text)) ?? [];
  if (!digits) return undefined;
  const value = BigInt(digits.replace(/^0(?=\d)/, "0o")) * (sign === "-" ? -1n : 1n);
  if (value < -(2n ** 63n) || value >= 2n ** 64n) return undefined;
  return Number.isSafeInteger(Number(value)) ? Number(value) : value;
}

/** @param {string} text */
function float(text) {
  if (NOT_FINITE.test(text)) return Number.NaN;
  const digits = withoutSeparators(text);
  return FLOAT.test(digits) && Number.isFinite(Number(digits)) ? Number(digits) : undefined;
}

/** @param {string} text */
function boolean(text) {
  return FALSE.test(text) ? false : TRUE.test(text) || undefined;
}

/** @param {string} text */
function binary(text) {
  try {
    return new TextDecoder().decode(Uint8Array.from(atob(text), (byte) => byte.charCodeAt(0)));
  } catch {
    return undefined;
  }
}

/**
 * @param {string} name
 * @param {(text: string) => unknown} read Returns undefined for a text of another type.
 * @param {(value: unknown) => boolean} [predicate] Selects the values to write with this type.
 */
function scalar(name, read, predicate) {
  return new Type(`tag:yaml.org,2002:${name}`, {
    kind: "scalar",
    resolve: (text) => read(text ?? "") !== undefined,
    construct: (text) => read(text ?? ""),
    predicate,
    represent: (value) => String(value),
  });
}

const LITERALS = [
  scalar(
    "null",
    (text) => (NULL.test(text) ? null : undefined),
    (value) => value === null,
  ),
  scalar("bool", boolean, (value) => typeof value === "boolean"),
  scalar("int", integer, (value) => typeof value === "bigint"),
  scalar("float", float, (value) => typeof value === "number"),
];

export const schema = FAILSAFE_SCHEMA.extend({
  implicit: [
    ...LITERALS,
    // As a type of its own, a date is written in quotes, which keeps it a string for other parsers.
    scalar("timestamp", (text) => (DATE.test(text) ? text : undefined)),
    scalar("merge", (text) => (text === "<<" ? text : undefined)),
  ],
  explicit: [scalar("binary", binary)],
});

/**
 * Whether an unquoted text is something other than a string.
 * @param {string} text
 */
export function isLiteral(text) {
  return LITERALS.some((type) => type.resolve(text));
}
