// The page of one broker: its disk, connections and configs.

import {configsCard} from './configs.js'
import {h} from './dom.js'
import {brokerBadge, cluster} from './health.js'
import {Poll} from './poll.js'
import {UNKNOWN, plural, size, whole} from './text.js'
import {card, failure, heading, href, loaded, muted, ranking, stats, topicLink} from './widgets.js'

const counts = (title, all) =>
	ranking(
		title,
		all.map(it => [h('span.name', it.name), it.count]),
		whole,
		20,
	)

export function brokerPage(query) {
	const id = query.get('id')
	const poll = new Poll('broker', {query: () => ({id}), everyMs: 3000})
	const configs = configsCard()
	const content = data => {
		const {disk, connections, missing} = data
		const topics = disk?.topics.map(it => [topicLink(it.name), it.bytes])
		return [
			stats(
				['Stored', size(disk?.bytes), disk && `in ${plural(disk.replicas, 'replica')}`],
				['Free', size(disk?.free_bytes), disk && [`of ${size(disk.total_bytes)} at `, h('span.name', disk.directory)]],
				['Connections', whole(connections?.count), connections && `of at most ${whole(connections.limit)}`],
			),
			h(
				'div.panels',
				disk ? ranking('Largest topics', topics, size, 10) : card('Disk', null, failure(missing.disk)),
				connections
					? [counts('Connections by listener', connections.listeners), counts('Connections by address', connections.addresses)]
					: card('Connections', null, failure(missing.connections)),
			),
			configs(data),
		]
	}
	const title = `Broker ${id ?? UNKNOWN}`
	const view = () => {
		const it = cluster.data?.brokers.find(broker => String(broker.id) === id)
		const beside = it && [brokerBadge(it), muted(it.address, it.rack != null && ` · ${it.rack}`)]
		return [heading(title, {parent: [['Cluster', href('cluster')]], beside}), loaded(poll, content)]
	}
	return {title, poll, view}
}
