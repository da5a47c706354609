// The page of the cluster: its health, brokers, metadata quorum and map of partitions.

import {h} from './dom.js'
import {brokerBadge, cluster, nodeFindings, partitionFindings} from './health.js'
import {legend, map} from './map.js'
import {Poll} from './poll.js'
import {minor, numbers, pager, table} from './table.js'
import {UNKNOWN, distance, duration, plural, size, total, whole} from './text.js'
import {badge, brokerLink, card, failure, filterBox, gaps, heading, inAddress, loaded, muted, stats} from './widgets.js'

function figures({brokers, quorum}, partitions, findings) {
	const up = brokers.filter(it => it.state === 'up').length
	const tone = ['bad', 'warn'].find(it => findings.some(([found]) => found === it))
	const isPartial = !partitions || Object.keys(partitions.missing).length > 0
	const verdict = {bad: 'Unhealthy', warn: 'Degraded'}[tone] ?? (partitions ? 'Healthy' : UNKNOWN)
	const sizes = Object.values(partitions?.loads ?? {})
		.map(it => it.bytes)
		.filter(it => it != null)
	const remark = findings.length ? plural(findings.length, 'finding') : isPartial ? 'as far as is known' : 'all replicas are in sync'
	return stats(
		['Health', verdict, remark, tone ?? (partitions && 'good')],
		['Brokers up', `${up} of ${brokers.length}`, quorum && `node ${quorum.leader} is the controller`],
		['Partitions', whole(partitions?.partition_count), partitions && `in ${plural(partitions.topic_count, 'topic')}`],
		['Stored', size(sizes.length ? Number(total(sizes)) : null), sizes.length > 0 && `on ${plural(sizes.length, 'broker')}`],
	)
}

function brokersCard(state, {brokers}, loads = {}) {
	const load = name => it => loads[it.id]?.[name]
	const columns = [
		{title: 'Broker', cell: it => [h('strong', brokerLink(it.id)), ' ', muted(it.address, it.rack != null && ` · ${it.rack}`)]},
		{title: 'State', cell: brokerBadge},
		numbers('Leaders', load('leaders')),
		minor('Replicas', load('replicas')),
		minor('Stored', load('bytes'), size),
		minor('Free', load('free_bytes'), size),
	]
	return card('Brokers', null, table(state, columns, brokers, 'id'))
}

function quorumCard(state, {quorum, missing}) {
	if (!quorum) return card('Metadata quorum', null, failure(missing.quorum))
	const role = it =>
		it.id === quorum.leader ? badge('info', 'Controller') : badge('plain', quorum.voters.includes(it) ? 'Voter' : 'Observer')
	const columns = [
		{title: 'Node', cell: it => h('strong', it.id)},
		{title: 'Role', cell: role},
		{title: 'Lag', isNumber: true, cell: it => whole(it.end && Math.max(0, distance(it.end, quorum.committed)))},
		{
			title: 'Last heard',
			isNumber: true,
			cell: it => (it.silent_ms == null ? UNKNOWN : it.silent_ms < 1000 ? 'now' : `${duration(it.silent_ms)} ago`),
		},
	]
	return card(
		'Metadata quorum',
		muted(`epoch ${whole(quorum.epoch)} · offset ${whole(quorum.committed)}`),
		table(state, columns, [...quorum.voters, ...quorum.observers], it => it.id),
	)
}

export function clusterPage() {
	const query = inAddress({page: 0})
	const tables = {brokers: {}, quorum: {}}
	const poll = new Poll('map', {query: () => query})
	const turn = page => {
		query.page = page
		poll.soon()
	}
	const content = nodes => {
		const {data} = poll
		const findings = [...nodeFindings(nodes), ...partitionFindings(data?.troubles ?? [])]
		return [
			figures(nodes, poll.error ? null : data, findings),
			findings.length > 0 &&
				card(
					'Findings',
					null,
					h(
						'ul.findings',
						findings.map(([tone, name, text]) => h('li', badge(tone, name), h('span', text))),
					),
				),
			h('div.columns', brokersCard(tables.brokers, nodes, data?.loads), quorumCard(tables.quorum, nodes)),
			card(
				'Partitions on brokers',
				[legend(), filterBox(query, 'Filter topics', () => turn(0))],
				loaded(poll, () => h('div', map(data, nodes.brokers), pager(data.page, data.page_size, data.matching, turn))),
			),
			gaps(data?.missing ?? {}),
		]
	}
	const view = () => [heading('Cluster', {beside: cluster.data && h('span.muted.mono', cluster.data.id)}), loaded(cluster, content)]
	return {title: 'Cluster', poll, view}
}
