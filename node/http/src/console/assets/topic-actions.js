// The dialogs that create, configure, grow, trim and delete a topic.

import {admin, openDialog, preview} from './dialog.js'
import {h} from './dom.js'
import {numbers, table} from './table.js'
import {distance, plural, toPosition, total} from './text.js'
import {checkbox, href, input, muted, notice, row} from './widgets.js'

const path = name => `topics/${encodeURIComponent(name)}`
const COUNT = {type: 'number', min: 1, placeholder: 'Default'}

function parseConfig(line) {
	const [name, ...value] = line.split('=')
	if (!value.length) throw {message: 'write each config as name=value'}
	return {name: name.trim(), value: value.join('=').trim()}
}

export function createTopic() {
	const form = {name: '', partitions: '', replicas: '', configs: ''}
	openDialog({
		title: 'Create a topic',
		button: 'Create',
		content: () => [
			input('Name', form, 'name', {required: true}),
			row(input('Partitions', form, 'partitions', COUNT), input('Replicas', form, 'replicas', COUNT)),
			input('Configs, one on each line', form, 'configs', {rows: 3, placeholder: 'retention.ms=7d'}),
		],
		async run() {
			const name = form.name.trim()
			await admin('topics', {
				topic_name: name,
				partitions_count: form.partitions || null,
				replication_factor: form.replicas || null,
				configs: (form.configs.match(/^.*\S.*$/gm) ?? []).map(parseConfig),
			})
			location.hash = href('topic', {name})
			return `Created topic ${name}`
		},
	})
}

export function editConfig(topic, {id}, {name, value, documentation}) {
	const form = {value: value ?? '', isReset: false}
	openDialog({
		title: `Change ${name}`,
		button: 'Save',
		isCurrent: now => now.id === id && now.configs?.find(it => it.name === name)?.value === value,
		// These configs can delete records.
		confirm: /^(retention\.|cleanup\.policy)/.test(name) && topic,
		content: () => [
			muted(documentation),
			input('Value, also with a unit such as 7d or 10MiB', form, 'value', {disabled: form.isReset}),
			checkbox('Use the default instead', form, 'isReset'),
		],
		async run() {
			const change = form.isReset ? {name, operation: 'DELETE'} : {name, value: form.value.trim()}
			await admin(`${path(topic)}/configs:alter`, {data: [change]})
			return `Changed ${name}`
		},
	})
}

export function growTopic(name, {id, partitions: {length: count}}) {
	const form = {total: String(count + 1)}
	openDialog({
		title: `Add partitions to ${name}`,
		button: 'Add',
		isCurrent: now => now.id === id && now.partitions.length === count,
		content: () => [
			input(`Partitions in all, now ${count}`, form, 'total', {type: 'number', min: count + 1, required: true}),
			notice('warn', 'Keys will map to other partitions, and a partition cannot be removed.'),
		],
		async run() {
			await admin(path(name), {partitions_count: form.total}, 'PATCH')
			return `${name} has ${plural(Number(form.total), 'partition')}`
		},
	})
}

export function trimTopic(name) {
	const [form, state, url] = [{to: '7d', partition: ''}, {}, `${path(name)}/records:delete`]
	const plan = preview(url, form, () => ({to: toPosition(form.to), partition_id: form.partition || null}))
	const deleted = it => distance(it.before, it.after)
	const sum = rows => Number(total(rows.map(deleted)))
	const columns = live => [
		numbers('Partition', 'partition_id', String),
		numbers('New start', 'after'),
		numbers('Deleted', deleted),
		numbers('Kept', it => Math.max(distance(it.after, it.end), distance(it.after, live?.partitions[it.partition_id]?.end))),
	]
	openDialog({
		title: `Trim ${name}`,
		button: 'Delete records',
		confirm: name,
		content: live => [
			row(
				input('Delete before', form, 'to', {required: true}),
				input('Partition', form, 'partition', {type: 'number', min: 0, placeholder: 'All'}),
			),
			muted('An offset, an age such as 7d, a local time such as 2030-01-31 12:00, or end.'),
			plan.view(rows => [
				h('p', h('strong', plural(sum(rows), 'record')), ' will be deleted for good.'),
				table(state, columns(live), rows, 'partition_id'),
			]),
		],
		run: () =>
			plan.apply(async ({data, preview_id}) => {
				await admin(url, {offsets: data.map(it => ({partition_id: it.partition_id, offset: it.after})), preview_id})
				return `Deleted ${plural(sum(data), 'record')} of ${name}`
			}),
	})
}

export const deleteTopic = (name, {id}) =>
	openDialog({
		title: `Delete ${name}`,
		button: 'Delete',
		confirm: name,
		isCurrent: now => now.id === id,
		content: () => h('p', 'This deletes the topic and all its records for good.'),
		async run() {
			await admin(path(name), undefined, 'DELETE')
			location.hash = href('topics')
			return `Deleted topic ${name}`
		},
	})
