// Remembers the last minutes of each measured value. The broker keeps no history, so it starts when a page opens.

const WINDOW_MS = 5 * 60000
/** With more series than this, those of sparklines keep only a few samples. */
const SERIES_MAX = 1000
const FEW_SAMPLES = 12
/** A rate spans at least this time, which evens out the bursts of producers. */
const RATE_SPAN_MS = 3000
/** Samples that are further apart are not joined. */
export const GAP_MS = 45000

const series = new Map()

/** Adds a sample. An unknown value is null, and leaves a gap. */
export function record(name, time, value) {
	series.set(name, [...samples(name).filter(it => time - it.time <= WINDOW_MS), {time, value}])
}

/** Adds a sample for a sparkline, of which a list may have thousands. */
export function recordTrend(name, time, value) {
	if (series.size > SERIES_MAX) series.set(name, samples(name).slice(-FEW_SAMPLES))
	record(name, time, value)
}

export const samples = name => series.get(name) ?? []

/** The growth per second of a value that only rises, such as an end offset. */
export function rates(name) {
	const all = samples(name)
	return all.slice(1).map(({time, value}, nth) => {
		let from = nth
		while (from > 0 && time - all[from].time < RATE_SPAN_MS && all[from - 1].value != null) from--
		const before = all[from]
		const isKnown = value != null && before.value != null && time - before.time < GAP_MS && value >= before.value
		return {time, value: isKnown ? (Number(value - before.value) * 1000) / (time - before.time) : null}
	})
}

export const latest = points => points.at(-1)?.value ?? null

setInterval(() => {
	for (const [name, all] of series) {
		if (Date.now() - all.at(-1).time > WINDOW_MS) series.delete(name)
	}
}, 60000)
