// The list of consumer groups, as a page and as a tab of a topic.

import {sparkline} from './chart.js'
import {h} from './dom.js'
import {cluster, nodeFindings} from './health.js'
import {recordTrend, samples} from './history.js'
import {Poll} from './poll.js'
import {MINOR, minor, numbers, table, words} from './table.js'
import {plural, whole} from './text.js'
import {
	badge,
	card,
	empty,
	filterBox,
	gaps,
	heading,
	href,
	inAddress,
	leftOutNotice,
	loaded,
	notice,
	some,
	topicLink,
	unknownList,
} from './widgets.js'

export const lagSeries = (group, topic = '') => `lag in ${topic} of ${group}`
/** An id may be empty, or only spaces. */
export const groupTitle = id => (id.trim() ? id : id ? `"${id}"` : 'empty id')
export const groupName = id => (id ? groupTitle(id) : h('i', groupTitle(id)))
export const stateBadge = state => badge({Stable: 'good', Empty: 'plain'}[state] ?? 'warn', state)

const columns = topic => [
	words('Group', 'id', {cell: ({id}) => h('a.name', {href: href('group', {id})}, groupName(id))}),
	words('State', 'state', {cell: it => stateBadge(it.state)}),
	words('Protocol', 'protocol', MINOR),
	{title: 'Topics', isMinor: true, cell: it => some(it.topics.slice(0, 3).map(topicLink), 3, it.topics.length)},
	minor('Members', 'member_count'),
	numbers('Lag', 'lag', whole, {cell: it => [it.deleted > 0 && [badge('warn', 'Unread records deleted'), ' '], whole(it.lag)]}),
	{title: 'Trend', class: 'trend', isMinor: true, cell: it => sparkline(samples(lagSeries(it.id, topic)))},
]

/** Lists the groups of this topic with their lag in it, or else all groups. */
export function groupList(topic) {
	const state = inAddress({sort: 'Group'})
	const received = ({groups}, time) => groups.forEach(it => recordTrend(lagSeries(it.id, topic), time, it.lag))
	const poll = new Poll('groups', {query: () => ({filter: state.filter, topic}), received})
	const content = ({groups, left_out, missing}) => {
		const outage = cluster.data && nodeFindings(cluster.data).find(([, name]) => name === 'No controller')
		const unknown = !groups.length && unknownList(missing.groups ?? outage)
		const none = state.filter
			? empty('No group matches the filter')
			: empty(topic ? 'No group that you may see reads this topic' : 'There are no groups that you may see', [
					'Start one with ',
					h('code', `seedlog consume ${topic ?? 'TOPIC'} --group NAME`),
					'.',
				])
		return [
			gaps(missing),
			card(
				unknown ? 'Groups' : plural(groups.length + (topic ? 0 : left_out), 'group'),
				filterBox(state, 'Filter groups', () => poll.soon()),
				topic
					? left_out > 0 && notice('plain', `${plural(left_out, 'further group')} not checked. The filter finds them.`)
					: leftOutNotice(groups.length, left_out),
				table(state, columns(topic), groups, 'id', unknown || none),
			),
		]
	}
	return {poll, view: () => loaded(poll, content)}
}

export function groupsPage() {
	const {poll, view} = groupList()
	return {title: 'Groups', poll, view: () => [heading('Groups'), view()]}
}
