// Converts the keys, values and headers of records between base64, bytes, hex and text.

const UTF8 = new TextDecoder('utf-8', {fatal: true, ignoreBOM: true})

export const encode = text => new TextEncoder().encode(text)

/** Returns null, or the bytes and their text. The text is null if the bytes are not UTF-8. */
export function decode(base64) {
	if (base64 == null) return null
	const bytes = Uint8Array.fromBase64(base64)
	try {
		return {bytes, text: UTF8.decode(bytes)}
	} catch {
		return {bytes, text: null}
	}
}

export const hex = bytes => Array.from(bytes, it => it.toString(16).padStart(2, '0')).join(' ')

export function fromHex(text) {
	const digits = text.replace(/\s/g, '')
	if (digits.length % 2 || /[^0-9a-f]/i.test(digits)) throw {message: 'hex needs two digits for each byte'}
	return Uint8Array.fromHex(digits)
}

/** A record as a line that `seedlog produce -o json` reads. */
export function jsonLine({topic, partition, offset, timestamp, key, value, headers}) {
	const field = it => it && (it.text ?? {base64: it.bytes.toBase64()})
	const rest = {key: field(key), value: field(value), headers: headers.map(it => [it.name, field(it.value)])}
	const place = `"topic":"${topic}","partition":${partition},"offset":${offset},"timestamp":${timestamp}`
	return `{${place},${JSON.stringify(rest).slice(1)}\n`
}
