// The map of partitions on brokers: a row for each topic, a column for each broker, a square for each replica.

import {h} from './dom.js'
import {BROKER_STATES} from './health.js'
import {plural, whole} from './text.js'
import {badge, empty, href, muted, partitionHref, topicLink} from './widgets.js'

const ROLES = {leader: 'Leader', follower: 'In sync', behind: 'Out of sync', offline: 'No leader'}

export function roleOf(partition, broker) {
	if (partition.leader == null) return 'offline'
	if (partition.leader === broker) return 'leader'
	return partition.isr.includes(broker) ? 'follower' : 'behind'
}

export const roleName = (partition, broker) => ROLES[roleOf(partition, broker)]

/** A partition's replicas, as squares with the brokers' ids. */
export const replicas = partition =>
	h(
		'span.squares',
		partition.replicas.map(broker => {
			const title = `Broker ${broker}: ${roleName(partition, broker)}`
			return h('span.square', {class: roleOf(partition, broker), title, role: 'img', 'aria-label': title}, broker)
		}),
	)

export const legend = () =>
	h(
		'span.legend',
		Object.entries(ROLES).map(([role, name]) => h('span', h('span.square', {class: role}), name)),
	)

function square(topic, partition, broker) {
	const title = `${topic}/${partition.index} on broker ${broker}: ${roleName(partition, broker)}`
	// The Tab key stops once at each partition.
	const tabindex = broker === (partition.leader ?? partition.replicas[0]) ? null : -1
	const link = {key: partition.index, href: partitionHref(topic, partition.index), title, 'aria-label': title, tabindex}
	return h('a.square', {...link, class: roleOf(partition, broker)}, partition.index)
}

function row({name, count, partitions}, brokers) {
	const folded = count - partitions.length
	return h(
		'tr',
		{key: name},
		h(
			'th',
			{scope: 'row'},
			topicLink(name),
			h(
				'small',
				folded
					? h('a.muted', {href: href('topic', {name, tab: 'partitions'})}, `${partitions.length} of ${whole(count)} shown`)
					: muted(plural(count, 'partition')),
			),
		),
		brokers.map(({id}) =>
			h(
				'td',
				h(
					'span.squares',
					partitions.filter(it => it.replicas.includes(id)).map(it => square(name, it, id)),
				),
			),
		),
	)
}

export function map({topics, topic_count}, brokers) {
	if (!topics.length) return empty(topic_count ? 'No topic matches the filter' : 'There are no partitions yet')
	const column = ({id, state}) => h('th', {scope: 'col'}, `Broker ${id} `, state !== 'up' && badge(...BROKER_STATES[state]))
	return h(
		'div.scroll',
		h(
			'table.map',
			{vars: {brokers: brokers.length}},
			h('thead', h('tr', h('th', {scope: 'col'}, 'Topic'), brokers.map(column))),
			h(
				'tbody',
				topics.map(it => row(it, brokers)),
			),
		),
	)
}
