// Converts the keys, values and headers of records between base64, bytes and text.

const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g;
/** Deeper levels of JSON get no further indent. */
const INDENT_MAX = 20;

export const toBase64 = (text) =>
  btoa(Array.from(new TextEncoder().encode(text), (it) => String.fromCharCode(it)).join(''));

/** Returns null, or the size and the text. The text is null if the bytes are not UTF-8. */
export function decode(base64) {
  if (base64 == null) return null;
  const raw = atob(base64);
  const bytes = new Uint8Array(raw.length);
  for (let nth = 0; nth < raw.length; nth++) bytes[nth] = raw.charCodeAt(nth);
  try {
    return { size: bytes.length, text: UTF8.decode(bytes) };
  } catch {
    return { size: bytes.length, text: null, bytes };
  }
}

export const hex = (bytes) => Array.from(bytes, (it) => it.toString(16).padStart(2, '0')).join(' ');

/** The lines of a JSON text with indents, or null if it is not JSON. Tokens stay as written, so no number is rounded. */
export function jsonLines(text) {
  try {
    JSON.parse(text);
  } catch {
    return null;
  }
  const lines = [''];
  let depth = 0;
  const breakLine = () => lines.push('  '.repeat(Math.min(depth, INDENT_MAX)));
  for (const token of text.match(JSON_TOKEN)) {
    if (token === '}' || token === ']') {
      depth--;
      breakLine();
    }
    lines[lines.length - 1] += token === ':' ? ': ' : token;
    if (token === '{' || token === '[') depth++;
    if (['{', '[', ','].includes(token)) breakLine();
  }
  return lines;
}
