// The page of one group: its lag, its members with their partitions, and who holds up a rebalance.

import {chart} from './chart.js'
import {configsCard} from './configs.js'
import {action} from './dialog.js'
import {h} from './dom.js'
import {deleteGroup, resendDeadLetters, resetOffsets} from './group-actions.js'
import {groupName, groupTitle, lagSeries, stateBadge} from './groups.js'
import {record, samples} from './history.js'
import {Poll} from './poll.js'
import {MINOR, minor, numbers, table, words} from './table.js'
import {UNKNOWN, capital, duration, plural, ranges, whole} from './text.js'
import {
	badge,
	brokerLink,
	card,
	empty,
	gaps,
	heading,
	href,
	loaded,
	meter,
	muted,
	notice,
	partitionLink,
	ranking,
	some,
	stats,
	topicLink,
} from './widgets.js'

const REASONS_MAX = 20

function rebalanceCard({state, members}) {
	const awaited = members.filter(it => it.why)
	if (!awaited.length && ['Stable', 'Empty'].includes(state)) return null
	const reason = it =>
		h('li', badge('warn', 'Waiting'), h('span', h('strong.name', it.client), ' ', muted(it.id), h('br'), capital(it.why)))
	return card(
		'Why the rebalance waits',
		null,
		h(
			'ul.findings',
			awaited.slice(0, REASONS_MAX).map(reason),
			awaited.length > REASONS_MAX && h('li', muted(`and ${whole(awaited.length - REASONS_MAX)} more`)),
			!awaited.length && h('li', 'No member keeps it waiting.'),
		),
	)
}

function assignment(owned) {
	const byTopic = [...Map.groupBy(owned, it => it.topic)]
	return some(
		byTopic.map(([topic, all]) => h('span', topicLink(topic), ' ', ranges(all.map(it => it.index)))),
		6,
	)
}

function membersCard(state, {members, partitions}) {
	const byOwner = new Map(members.map(it => [it, []]))
	for (const partition of partitions) partition.owners.forEach(nth => byOwner.get(members[nth]).push(partition))
	const owned = member => byOwner.get(member)
	const lags = member =>
		owned(member)
			.map(it => it.lag)
			.filter(it => it != null)
	const columns = [
		words('Member', 'client', {
			cell: it => [h('strong.name', it.client), ' ', it.is_behind && badge('warn', 'Rebalancing'), h('small.muted.name', it.id)],
		}),
		words('Host', it => it.host.replace(/^\//, ''), MINOR),
		{title: 'Assignment', cell: it => assignment(owned(it))},
		numbers('Lag', it => (lags(it).length ? lags(it).reduce((a, b) => a + b) : null)),
	]
	return card('Members', null, table(state, columns, members, 'id', empty('The group has no members')))
}

const isShare = group => group.protocol === 'share'

function offsetsCard(state, group) {
	const {members, partitions} = group
	const largest = partitions.reduce((most, it) => Math.max(most, it.lag), 0)
	const progress = isShare(group)
		? [minor('Workers', it => it.owners.length), numbers('Start', 'committed'), numbers('Open', 'open')]
		: [words('Owner', it => members[it.owner]?.client ?? UNKNOWN, {isMinor: true, class: 'name'}), numbers('Committed', 'committed')]
	const none = isShare(group) ? 'The group has read no partition' : 'The group has committed no offsets'
	const columns = [
		words('Partition', it => `${it.topic}/${it.index}`, {cell: partitionLink}),
		...progress,
		minor('End', 'end'),
		numbers('Lag', 'lag'),
		{title: 'Relative lag', class: 'trend', isMinor: true, cell: it => meter(it.lag / largest)},
	]
	return card(
		isShare(group) ? 'Queues' : 'Offsets',
		null,
		table(state, columns, partitions, it => `${it.topic}/${it.index}`, empty(none)),
	)
}

function openJobsCard(state, {members, open_offsets}) {
	if (!open_offsets) return null
	const client = id => members.find(it => it.id === id)?.client
	const columns = [
		words('Partition', it => `${it.topic}/${it.partition}`, {cell: it => partitionLink({topic: it.topic, index: it.partition})}),
		numbers('Offsets', 'first', null, {cell: it => [...new Set([it.first, it.last])].join('–')}),
		numbers('Deliveries', 'delivery_count'),
		words('State', it => capital(it.state)),
		words('Holder', it => it.holder ?? '', {
			isMinor: true,
			cell: it => it.holder && [h('strong.name', client(it.holder)), h('small.muted.name', it.holder)],
		}),
		minor('Time left', it => it.remaining_ms || null, duration),
	]
	return card(
		'Open jobs',
		muted('the lowest of each queue'),
		table(state, columns, open_offsets, it => `${it.topic}/${it.partition}/${it.first}`, empty('No job is open')),
	)
}

const deadLetterTopic = ({configs}) => configs?.find(it => it.name === 'errors.deadletterqueue.topic.name')?.value

export function groupPage(query) {
	const id = query.get('id') ?? ''
	const [cursor, members, offsets] = [{}, {sort: 'Member'}, {sort: 'Partition'}]
	const [openJobs, configs] = [{}, configsCard()]
	const poll = new Poll('group', {query: () => ({id}), received: (it, time) => record(lagSeries(id), time, it.lag)})
	const content = group => [
		stats(
			['Lag', whole(group.lag), isShare(group) ? 'records that are not done' : 'records after the commits'],
			['Members', whole(group.member_count), `${group.protocol} protocol`],
			['Partitions', whole(group.partitions.length), `in ${plural(group.topics.length, 'topic')}`],
			['Coordinator', brokerLink(group.coordinator)],
			...(deadLetterTopic(group) ? [['Dead letters', topicLink(deadLetterTopic(group))]] : []),
		),
		group.deleted > 0 && notice('warn', `Retention or a trim has deleted ${plural(group.deleted, 'record')} that the group had not read.`),
		rebalanceCard(group),
		h(
			'div.panels',
			ranking(
				'Most lag',
				group.partitions.map(it => [partitionLink(it), it.lag]),
			),
			chart(cursor, 'Lag', samples(lagSeries(id))),
		),
		membersCard(members, group),
		offsetsCard(offsets, group),
		isShare(group) && [openJobsCard(openJobs, group), configs(group)],
		gaps(group.missing),
	]
	const view = () => [
		heading(h('span.name', groupName(id)), {
			parent: [['Groups', href('groups')]],
			beside: poll.data && stateBadge(poll.data.state),
			tools: poll.data && [
				Boolean(deadLetterTopic(poll.data)) && action('Resend dead letters', () => resendDeadLetters(id)),
				action('Reset offsets', () => resetOffsets(id, poll.data)),
				action('Delete', () => deleteGroup(id)),
			],
		}),
		loaded(poll, content),
	]
	return {title: groupTitle(id), poll, view}
}
