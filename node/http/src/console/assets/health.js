// Watches the brokers for all pages, and names what can be wrong with a cluster.

import {isDenied} from './api.js'
import {h} from './dom.js'
import {Poll} from './poll.js'
import {capital, plural, whole} from './text.js'
import {badge, href, partitionLink, some} from './widgets.js'

/** A voter counts as down if the controller has not heard it for this long. */
const SILENT_MS = 3000

export const cluster = new Poll('cluster', {everyMs: 1000, timeoutMs: 6000, isSteady: true})

/** For each kind of trouble: its tone, its name, and what it means. */
const TROUBLES = {
	offline: ['bad', 'Offline', 'without a leader'],
	'under-min-isr': ['bad', 'Under min ISR', 'below min.insync.replicas'],
	'under-replicated': ['warn', 'Under-replicated', 'with a replica out of sync'],
	'disk-trouble': ['bad', 'Disk trouble', 'with a replica that cannot be read or written'],
	reassigning: ['info', 'Reassigning', 'being reassigned'],
	// The loss is in the past, so it does not count for the verdict, as in `cluster health`.
	'data-loss': ['info', 'Data loss', 'with an unclean election'],
}

export const troubleBadge = (kind, count) =>
	kind ? badge(TROUBLES[kind][0], [TROUBLES[kind][1], count && `: ${whole(count)}`]) : badge('good', 'In sync')
/** The worst of these kinds of trouble. */
export const worstOf = kinds => Object.keys(TROUBLES).find(it => kinds.includes(it))
export const troubleTone = kind => TROUBLES[kind]?.[0]
export const troubleRank = kind => Object.keys(TROUBLES).reverse().indexOf(kind)
export const BROKER_STATES = {up: ['good', 'Up'], silent: ['bad', 'Not responding'], fenced: ['bad', 'Fenced']}
export const brokerBadge = it => (it.is_disk_full ? badge('bad', 'Disk full') : badge(...BROKER_STATES[it.state]))
/** A badge if one of these brokers has a full disk. */
export const fullDiskBadge = ids => cluster.data?.brokers.some(it => it.is_disk_full && ids.includes(it.id)) && badge('bad', 'Disk full')

/** The problems of whole nodes, each as a tone, a name and a description. */
export function nodeFindings({brokers, quorum, missing}) {
	const noQuorum = missing.quorum && !isDenied(missing.quorum) ? missing.quorum.message : null
	const outage = brokers.find(it => it.outage)?.outage ?? noQuorum
	const down = brokers.filter(it => it.state !== 'up')
	const isBroker = voter => brokers.some(it => it.id === voter.id)
	const unheard = quorum?.voters.filter(it => !isBroker(it) && (it.silent_ms ?? Infinity) > SILENT_MS) ?? []
	return [
		...(outage ? [['bad', 'No controller', `${capital(outage)}. This page shows what one broker last knew.`]] : []),
		...down.map(it => [
			'bad',
			'Broker down',
			`Broker ${it.id} (${it.address}) ${it.state === 'fenced' ? 'is fenced' : 'does not respond'}`,
		]),
		...unheard.map(it => ['bad', 'Voter down', `The controller does not hear voter ${it.id}`]),
		...brokers.filter(it => it.is_disk_full).map(it => ['bad', 'Disk full', `The disk of broker ${it.id} is full`]),
	]
}

export const partitionFindings = troubles =>
	troubles.map(({kind, count, examples}) => {
		const [tone, name, meaning] = TROUBLES[kind]
		return [tone, name, [`${plural(count, 'partition')} ${meaning}: `, some(examples.map(partitionLink), 4, count)]]
	})

/** The state of the brokers in a few words, for the top bar. */
export function brokersBadge() {
	if (!cluster.data && !cluster.error) return null
	const link = (tone, text) => h('a.brokers', {href: href('cluster'), 'aria-live': 'polite'}, badge(tone, text))
	if (cluster.error) return link('bad', 'Disconnected')
	const {brokers} = cluster.data
	const up = brokers.filter(it => it.state === 'up').length
	const [worst] = nodeFindings(cluster.data)
	const text = `${up} of ${plural(brokers.length, 'broker')} up`
	return link(worst ? 'bad' : 'good', !worst || worst[1] === 'Broker down' ? text : worst[1])
}
