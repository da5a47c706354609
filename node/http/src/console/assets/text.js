// Formats numbers, times and users' text.

/** Characters that are invisible, or that reorder or break the text around them. */
export const HIDDEN = /([\p{Cc}\p{Cf}\p{Zl}\p{Zp}]+)/gu
export const UNKNOWN = '–'
const RANGES_MAX = 20

const SHORT_ESCAPES = {'\n': '\\n', '\r': '\\r', '\t': '\\t'}
const escapeOne = it => SHORT_ESCAPES[it] ?? `\\u{${it.codePointAt(0).toString(16)}}`
export const escapeHidden = text => text.replace(HIDDEN, run => [...run].map(escapeOne).join(''))

const WHOLE = new Intl.NumberFormat('en-US')
const COMPACT = new Intl.NumberFormat('en-US', {notation: 'compact', maximumSignificantDigits: 3})

/** A whole number, which may be given as a string. */
export const whole = value => (value == null ? UNKNOWN : WHOLE.format(BigInt(value)))
export const compact = value => (value == null ? UNKNOWN : COMPACT.format(Math.round(value * 10) / 10))
export const plural = (count, noun) => `${whole(count)} ${noun}${count === 1 ? '' : 's'}`
export const capital = text => text.charAt(0).toUpperCase() + text.slice(1)

export function size(bytes) {
	if (bytes == null) return UNKNOWN
	const power = Math.min(5, Math.floor(Math.log2(Math.max(1, bytes)) / 10))
	const value = bytes / 1024 ** power
	return `${value.toFixed(power && value < 100 ? 1 : 0)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][power]}`
}

export function duration(ms) {
	if (ms == null) return UNKNOWN
	if (ms < 1000) return `${Math.round(ms)} ms`
	const units = [
		['d', 86400],
		['h', 3600],
		['min', 60],
		['s', 1],
	]
	const seconds = Math.floor(ms / 1000)
	const first = units.findIndex(([, length]) => seconds >= length)
	const [[name, length], smaller] = units.slice(first)
	const rest = smaller && Math.floor((seconds % length) / smaller[1])
	return `${Math.floor(seconds / length)} ${name}${rest ? ` ${rest} ${smaller[0]}` : ''}`
}

/** The local date and time, with milliseconds. */
export function dateTime(ms) {
	const local = new Date(ms - new Date(ms).getTimezoneOffset() * 60000)
	return ms < 0 || Number.isNaN(local.getTime()) ? UNKNOWN : local.toISOString().replace('T', ' ').slice(0, -1)
}

export const clock = ms => dateTime(ms).slice(11, 19)

const TIME = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d)(:\d\d(?:\.\d+)?)? ?(Z|[+-]\d\d:?\d\d)?)?$/

/** A typed position as the API takes it. A time without a zone is local, like the times that the console shows. */
export function toPosition(typed) {
	const text = typed.trim()
	if (/^-?\d{1,3}(,\d{3})+$/.test(text)) return text.replaceAll(',', '')
	if (!/^\d{4}-/.test(text)) return text
	const [, day, minute = '00:00', second = '', zone = ''] = text.match(TIME) ?? []
	const time = Date.parse(`${day}T${minute}${second}${zone}`)
	// A browser moves 30 February, and an hour that the clocks skip, to a later time.
	const read = zone ? new Date(`${day}T${minute}Z`).toJSON()?.replace('T', ' ') : dateTime(time)
	if (time >= 0 && read.startsWith(`${day} ${minute}`)) return new Date(time).toISOString()
	throw {message: `there is no time ${text}; write one as 2030-01-31 12:00`}
}

/** The inverse of toPosition. */
export const fromPosition = text => (new Date(text).toJSON() === text ? dateTime(Date.parse(text)).replace(/\.000$/, '') : text)
export const brokerNames = ids => `${ids.length > 1 ? 'brokers' : 'broker'} ${ids.join(', ')}`

/** Sorted numbers as ranges, such as "0–3, 7". Those beyond the first ranges are only counted. */
export function ranges(numbers) {
	const runs = []
	for (const it of numbers) {
		if (runs.at(-1)?.[1] === it - 1) runs.at(-1)[1] = it
		else runs.push([it, it])
	}
	const shown = runs.slice(0, RANGES_MAX).map(([first, last]) => (first === last ? first : `${first}–${last}`))
	const rest = runs.slice(RANGES_MAX).reduce((sum, [first, last]) => sum + last - first + 1, 0)
	return shown.join(', ') + (rest ? ` and ${whole(rest)} more` : '')
}

/** The sum of numbers or of strings of digits. It is null if any is unknown. */
export const total = values => (values.includes(null) ? null : values.reduce((sum, it) => sum + BigInt(it), 0n))
/** How far offset `to` is after `from`, or null if either is unknown. */
export const distance = (from, to) => (from == null || to == null ? null : Number(BigInt(to) - BigInt(from)))
export const contains = (text, filter) => text.toLowerCase().includes(filter.toLowerCase())
