// The page of one topic. Its tabs show the partitions, the records, the live tail and the configs.

import { chart } from './chart.js';
import { act, h } from './dom.js';
import { troubleBadge, troubleRank } from './health.js';
import { latest, rates, record, samples } from './history.js';
import { legend, replicas } from './map.js';
import { Poll } from './poll.js';
import { recordsTab } from './records.js';
import { sendForm } from './send.js';
import { MINOR, numbers, table, words } from './table.js';
import { tailTab } from './tail.js';
import { UNKNOWN, compact, contains, distance, duration, size, total, whole } from './text.js';
import { endSeries } from './topics.js';
import {
  badge,
  card,
  empty,
  failure,
  filterBox,
  gaps,
  heading,
  href,
  loaded,
  muted,
  partitionHref,
  stats,
} from './widgets.js';

const TABS = { partitions: 'Partitions', records: 'Records', tail: 'Live tail', configs: 'Configs' };

const sum = (partitions, name) => total(partitions.map((it) => it[name]));
const asNumber = (value) => (value == null ? null : Number(value));

function partitionsTab(name) {
  const [state, rate, stored] = [{ sort: 'Partition' }, {}, {}];
  const link = (it) => h('a', { href: partitionHref(name, it.index) }, `${name}/${it.index}`);
  const columns = [
    words('Partition', (it) => String(it.index), { cell: link, class: 'name' }),
    words('State', (it) => String(troubleRank(it.trouble) + 1), { cell: (it) => troubleBadge(it.trouble) }),
    { title: 'Replicas', cell: replicas },
    numbers('Start', (it) => it.start, whole, MINOR),
    numbers('Last stable', (it) => it.stable, whole, MINOR),
    numbers('End', (it) => it.end),
    numbers('Size', (it) => it.bytes, size, MINOR),
  ];
  const view = ({ partitions }) => [
    h(
      'div.columns.even',
      chart(rate, 'Records per second', rates(endSeries(name))),
      chart(stored, 'Size', samples(`size of ${name}`), size, 1024),
    ),
    card(
      'Partitions',
      legend(),
      table(state, columns, partitions, (it) => it.index),
    ),
  ];
  return { view };
}

/** A config's value in a readable unit, if it has one. */
function inUnits({ name, value }) {
  if (!(Number(value) >= 1024) || Number(value) > Number.MAX_SAFE_INTEGER) return null;
  return name.endsWith('.ms') ? duration(Number(value)) : name.endsWith('.bytes') ? size(Number(value)) : null;
}

function configsTab() {
  const state = { filter: '' };
  const columns = [
    words('Name', (it) => it.name, { class: 'mono name' }),
    {
      title: 'Value',
      cell: (it) => [h('span.mono.name', it.value ?? UNKNOWN), ' ', inUnits(it) && muted(`(${inUnits(it)})`)],
    },
    words('Source', (it) => it.source, {
      cell: (it) => (it.source === 'default' ? muted('default') : badge('info', it.source)),
    }),
  ];
  const view = ({ configs, missing }) => {
    if (!configs) return card('Configs', null, failure(missing.configs));
    const rows = configs.filter((it) => contains(it.name, state.filter));
    rows.sort((a, b) => (b.source === 'topic') - (a.source === 'topic'));
    return card(
      'Configs',
      filterBox(state, 'Filter configs'),
      table(state, columns, rows, (it) => it.name, empty('No config matches the filter')),
    );
  };
  return { view };
}

function figures(name, { partitions, configs }) {
  const config = (key) => configs?.find((it) => it.name === key)?.value;
  const troubled = partitions.filter((it) => it.trouble).length;
  const retention = Number(config('retention.ms'));
  const kept =
    config('cleanup.policy') === 'compact'
      ? 'compacted'
      : retention < 0
        ? 'no time limit'
        : `kept for ${duration(retention)}`;
  return stats(
    [
      'Partitions',
      whole(partitions.length),
      troubled ? `${whole(troubled)} with trouble` : `replication factor ${partitions[0].replicas.length}`,
      troubled && 'warn',
    ],
    ['Records', whole(distance(sum(partitions, 'start'), sum(partitions, 'end'))), configs && kept],
    ['Size', size(asNumber(sum(partitions, 'bytes'))), 'of one replica'],
    ['Records/s', compact(latest(rates(endSeries(name)))), 'from the end offsets'],
  );
}

export function topicPage(query) {
  const name = query.get('name') ?? '';
  const received = ({ partitions }, time) => {
    record(endSeries(name), time, sum(partitions, 'end'));
    record(`size of ${name}`, time, asNumber(sum(partitions, 'bytes')));
    if (!isOpen) openTab();
  };
  const poll = new Poll('topic', { query: () => ({ name }), received });
  const partitions = () => poll.data?.partitions ?? [];
  const tabs = {
    partitions: partitionsTab(name),
    records: recordsTab(name),
    tail: tailTab(name, partitions),
    configs: configsTab(),
  };
  const form = sendForm(name);
  let [current, isOpen, isSending] = [null, false, false];

  /** A tab reads records only once the partitions are known. */
  function openTab() {
    isOpen = poll.data != null;
    if (isOpen) tabs[current].open?.();
  }
  function close() {
    tabs[current]?.close?.();
    isOpen = false;
  }
  function show(to) {
    close();
    current = Object.hasOwn(TABS, to.get('tab')) ? to.get('tab') : 'partitions';
    openTab();
  }
  const tab = ([id, text]) =>
    h('a', { href: href('topic', { name, tab: id }), 'aria-current': id === current && 'page' }, text);
  const content = (data) => [
    isSending && form(data.partitions.length),
    figures(name, data),
    h('nav.tabs', { 'aria-label': 'Views of the topic' }, Object.entries(TABS).map(tab)),
    h('div.stack', { key: current }, tabs[current].view(data)),
    gaps(data.missing, current === 'configs' ? ['configs'] : []),
  ];
  const view = () => {
    const onclick = act(() => (isSending = !isSending));
    const tools =
      poll.data?.is_internal === false && h('button', { onclick, 'aria-expanded': String(isSending) }, 'Send a record');
    return [heading(name, { parent: [['Topics', href('topics')]], tools }), loaded(poll, content)];
  };
  return { title: name, poll, view, show, close };
}
