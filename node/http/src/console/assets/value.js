// Shows a key or a value as text, JSON, hex or a number.

import {hex} from './bytes.js'
import {h} from './dom.js'
import {size} from './text.js'
import {badge, href, muted} from './widgets.js'

export const FORMATS = {auto: 'Automatic', text: 'Text', json: 'JSON', hex: 'Hex', number: 'Number'}
/** The most characters in a line, and in an open record. */
const PREVIEW_MAX = 200
const SHOWN_MAX = 65536
const JSON_TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s"{}[\],:]+/g
/** Deeper levels of JSON begin folded. Beyond the second number it shows as text. */
const [OPEN_DEPTH, DEPTH_MAX] = [3, 40]

const viewOf = bytes => new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
const textOf = (data, most) => new TextDecoder('utf-8', {ignoreBOM: true}).decode(data.bytes.subarray(0, most))

/** The readings of 1, 2, 4 or 8 bytes as big-endian numbers, as Kafka's serializers write them. */
function numbers({bytes}) {
	const getters = {1: ['Int8'], 2: ['Int16'], 4: ['Int32', 'Float32'], 8: ['BigInt64', 'Float64']}[bytes.length]
	return getters?.map(it => [it.replace('Big', '').toLowerCase(), viewOf(bytes)[`get${it}`](0)])
}

/** Bytes that do not fit the wanted format show as hex. */
function formatOf(data, wanted) {
	if (wanted === 'number' && !numbers(data)) return 'hex'
	if (wanted !== 'auto') return wanted
	if (!data.isUndecoded && [4, 8].includes(data.bytes.length) && [0, 255].includes(data.bytes[0])) return 'number'
	const start = textOf(data, PREVIEW_MAX)
	const isBinary = /[\0-\x08]/.test(start) || (data.text == null && start.split('\ufffd').length > 1 + start.length / 8)
	return isBinary ? 'hex' : 'json'
}

/** What the registry has decoded stands in for the bytes, unless the viewer wants those. */
function readable(data, wanted) {
	if (!data || !['auto', 'json'].includes(wanted)) return data
	const {bytes, decoded} = data
	// Only a JSON object after them shows that five bytes are the prefix of another registry's serializer.
	const isFramed = bytes.length > 8 && !bytes[0] && String.fromCharCode(bytes[5], bytes[6], bytes.at(-1)) === '{"}'
	return {...data, ...(decoded ?? (isFramed && {bytes: bytes.subarray(5), schemaId: viewOf(bytes).getUint32(1)}))}
}

export function preview(stored, wanted = 'auto', most = PREVIEW_MAX) {
	const data = readable(stored, wanted)
	if (!data?.bytes.length) return muted(h('i', data ? 'empty' : 'null'))
	const format = formatOf(data, wanted)
	if (format === 'number') return String(numbers(data)[0][1])
	const text = format === 'hex' ? hex(data.bytes.subarray(0, most)) : textOf(data, 4 * most)
	return [
		data.isUndecoded && [badge('warn', 'Not decoded'), ' '],
		data.schemaId && muted(`schema ${data.schemaId} `),
		format === 'hex' && muted('hex '),
		text.slice(0, most),
		text.length > most && '…',
	]
}

/** The tree of a JSON text, or null. Numbers stay as written, so none is rounded. */
export function jsonTree(text, openDepth = OPEN_DEPTH) {
	try {
		JSON.parse(text)
	} catch {
		return null
	}
	const [tokens, levels] = [text.match(JSON_TOKEN), [{lines: []}]]
	let line = []
	const endLine = () => line.length && levels.at(-1).lines.push(h('div', line.splice(0)))
	for (const [nth, token] of tokens.entries()) {
		const next = tokens[nth + 1]
		const comma = next === ',' && ','
		if (token === '{' || token === '[') {
			if (levels.push({head: [line.splice(0), token], lines: []}) > DEPTH_MAX) return null
		} else if (token === '}' || token === ']') {
			const {head, lines} = levels.pop()
			const summary = h('summary', head, h('span.folded', ' … ', token, comma))
			const open = levels.length <= openDepth
			levels.at(-1).lines.push(h('details', {open}, summary, h('div.nested', lines), token, comma))
		} else if (token !== ':' && token !== ',') {
			const isString = token[0] === '"'
			const kind = next === ':' ? 'info' : isString ? 'good' : 'warn'
			line.push(h('span.token', {class: kind}, isString ? JSON.stringify(JSON.parse(token)) : token))
			line.push(next === ':' ? ': ' : comma)
			if (next !== ':') endLine()
		}
	}
	return levels[0].lines
}

function hexRows({bytes}) {
	const count = Math.ceil(Math.min(bytes.length, SHOWN_MAX / 4) / 16)
	return Array.from({length: count}, (_, nth) => {
		const some = bytes.subarray(16 * nth, 16 * nth + 16)
		const text = Array.from(some, it => (it > 31 && it < 127 ? String.fromCharCode(it) : '·')).join('')
		return h('div.hex', muted((16 * nth).toString(16).padStart(4, '0')), ` ${hex(some).padEnd(47)}  ${text}`)
	})
}

/** A whole key or value, below its title. */
export function block(title, stored, wanted) {
	const data = readable(stored, wanted)
	if (!data?.bytes.length) return [h('h3', title), h('pre', preview(data))]
	const [format, text, id] = [formatOf(data, wanted), textOf(data, SHOWN_MAX), data.schemaId]
	const isCut = data.bytes.length > SHOWN_MAX / (format === 'hex' ? 4 : 1)
	const tree = format === 'json' && !isCut && jsonTree(text)
	const lines = {hex: () => hexRows(data), number: () => numbers(data).map(([type, value]) => h('div', muted(type), ` ${value}`))}[format]
	const kind = tree ? 'JSON' : lines ? format : 'text'
	return [
		h(
			'h3',
			title,
			' ',
			muted(`${kind} · ${size(stored.bytes.length)} `),
			id && h(data.decoded ? 'a' : 'span', {href: href('schema', {id})}, badge('info', `schema id ${id}`)),
		),
		h('pre', tree || (lines?.() ?? text.split('\n').map((it, nth) => [nth > 0 && h('br'), it]))),
		isCut && h('small.muted', 'This is only the beginning. A copy or a download has all of it.'),
	]
}
