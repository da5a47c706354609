// The page of one topic. Its tabs show the records, the live tail, the partitions, the consumers and the configs.

import {chart} from './chart.js'
import {configsCard} from './configs.js'
import {action} from './dialog.js'
import {act, focusSoon, h} from './dom.js'
import {groupList} from './groups.js'
import {fullDiskBadge, troubleBadge, troubleRank, troubleTone, worstOf} from './health.js'
import {latest, rates, record, samples} from './history.js'
import {legend, replicas} from './map.js'
import {Poll} from './poll.js'
import {topicHref} from './record-list.js'
import {recordsTab} from './records.js'
import {sendForm} from './send.js'
import {minor, numbers, table, words} from './table.js'
import {tailTab} from './tail.js'
import {compact, distance, duration, size, total, whole} from './text.js'
import {deleteTopic, editConfig, growTopic, trimTopic} from './topic-actions.js'
import {endSeries, mirrorBadge} from './topics.js'
import {card, gaps, heading, href, inAddress, loaded, notice, partitionLink, ranking, stats} from './widgets.js'

const TABS = {records: 'Records', tail: 'Live tail', partitions: 'Partitions', groups: 'Consumers', configs: 'Configs'}

const sum = (partitions, name) => total(partitions.map(it => it[name]))
const asNumber = value => (value == null ? null : Number(value))

function partitionsTab(name) {
	const [state, rate, stored] = [{sort: 'Partition'}, {}, {}]
	const link = it => partitionLink({topic: name, index: it.index})
	const columns = [
		words('Partition', it => String(it.index), {cell: link, class: 'name'}),
		words('State', it => String(troubleRank(it.trouble) + 1), {
			cell: it => (!it.trouble && fullDiskBadge(it.replicas)) || troubleBadge(it.trouble),
		}),
		{title: 'Replicas', cell: replicas},
		minor('Start', 'start'),
		minor('Last stable', 'stable'),
		numbers('End', 'end'),
		minor('Size', 'bytes', size),
	]
	const archived = [minor('Archived to', 'archived_end'), minor('Archived', 'archived_bytes', size)]
	const view = ({partitions, archive}) => [
		h(
			'div.panels',
			ranking(
				'Most records',
				partitions.map(it => [link(it), distance(it.start, it.end)]),
			),
			chart(rate, 'Records per second', rates(endSeries(name))),
			chart(stored, 'Size', samples(`size of ${name}`), size, 1024),
		),
		card(
			'Partitions',
			legend(),
			table(state, archive ? [...columns, ...archived] : columns, partitions, it => it.index),
		),
	]
	return {view}
}

function figures(name, {partitions, configs, archive}) {
	const config = key => configs?.find(it => it.name === key)?.value
	const troubled = partitions.filter(it => it.trouble).length
	const retention = Number(config('retention.ms'))
	const kept = config('cleanup.policy') === 'compact' ? 'compacted' : retention < 0 ? 'no time limit' : `kept for ${duration(retention)}`
	return stats(
		[
			'Partitions',
			whole(partitions.length),
			troubled ? `${whole(troubled)} with trouble` : `replication factor ${partitions[0].replicas.length}`,
			troubleTone(worstOf(partitions.map(it => it.trouble))),
		],
		['Records', whole(distance(sum(partitions, 'start'), sum(partitions, 'end'))), configs && kept],
		['Size', size(asNumber(sum(partitions, 'bytes'))), archive ? 'on the disk of one replica' : 'of one replica'],
		...(archive ? [['Archived', size(archive.bytes), 'in the remote store']] : []),
		['Records/s', compact(latest(rates(endSeries(name)))), 'from the end offsets'],
	)
}

export function topicPage(first) {
	const name = first.get('name') ?? ''
	const received = ({partitions, is_internal, mirror_of}, time) => {
		record(endSeries(name), time, sum(partitions, 'end'))
		record(`size of ${name}`, time, asNumber(sum(partitions, 'bytes')))
		display.resend = !is_internal && !mirror_of && compose
		if (!isOpen) openTab()
	}
	const poll = new Poll('topic', {query: () => ({name}), received})
	const count = () => poll.data.partitions.length
	const [display, groups] = [inAddress({}, {keys: 'auto', values: 'auto'}), groupList(name)]
	const tabs = {
		records: recordsTab(name, display),
		tail: tailTab(name, display, count),
		partitions: partitionsTab(name),
		groups: {open: () => groups.poll.start(), close: () => groups.poll.stop(), view: groups.view},
		configs: {view: configsCard(config => editConfig(name, poll.data, config))},
	}
	let [current, query, isOpen, form] = [null, null, false, null]

	/** A tab reads records only once the partitions are known. */
	function openTab() {
		isOpen = poll.data != null
		if (isOpen) tabs[current].open?.(query)
	}
	function close() {
		tabs[current]?.close?.()
		isOpen = false
	}
	function show(to) {
		close()
		;[current, query] = [Object.hasOwn(TABS, to.get('tab')) ? to.get('tab') : 'records', to]
		openTab()
	}
	const refresh = () => isOpen && tabs[current].refresh?.()
	function compose(original) {
		form = sendForm(name, refresh, original)
		focusSoon('.send textarea', false)
	}
	const tab = ([id, text]) => h('a', {href: topicHref({name, tab: id}), 'aria-current': id === current && 'page'}, text)
	const content = data => [
		data.mirror_of &&
			notice('plain', `This topic copies ${data.mirror_of}. It takes no other records until `, h('code', 'seedlog mirror promote'), '.'),
		form?.(count()),
		figures(name, data),
		h('nav.tabs', {'aria-label': 'Views of the topic'}, Object.entries(TABS).map(tab)),
		h('div.stack', {key: current}, tabs[current].view(data)),
		gaps(data.missing, current === 'configs' ? ['configs'] : []),
	]
	const view = () => {
		const onclick = act(() => (form ? (form = null) : compose()))
		const tools = poll.data?.is_internal === false && [
			!poll.data.mirror_of && h('button', {onclick, 'aria-expanded': String(form != null)}, 'Send a record'),
			action('Add partitions', () => growTopic(name, poll.data)),
			action('Trim', () => trimTopic(name)),
			action('Delete', () => deleteTopic(name, poll.data)),
		]
		const beside = mirrorBadge(poll.data)
		return [heading(name, {parent: [['Topics', href('topics')]], beside, tools}), loaded(poll, content)]
	}
	return {title: name, poll, view, show, close, refresh}
}
