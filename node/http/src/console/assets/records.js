// The tab that reads a topic's records from its end, its start, an offset or a time.

import { json, topicPath } from './api.js';
import { act, bind, h, redraw } from './dom.js';
import {
  chosen,
  decodeRecord,
  fitting,
  partitionBox,
  partitionsNotice,
  passes,
  recordList,
  weigh,
} from './record-list.js';
import { dateTime, plural, ranges, whole } from './text.js';
import { empty, failure, field, filterBox, muted, notice } from './widgets.js';

/** One step shows this many more records, or gives up after it has searched that many. */
const STEP = 50;
const SEARCHED_MAX = 20000;
/** A step of large records ends early, so that the list can keep all of it. */
const STEP_BYTES = 8 << 20;
/** The API ends a page at about this size. */
const PAGE_BYTES = 1 << 20;
/** The list drops its first records beyond this number. */
const KEPT_MAX = 500;
const STARTS = { newest: 'Newest', oldest: 'Oldest', offset: 'Offset', time: 'Time' };

/** Yields a partition's records from an `offset` or a `timestamp` on. */
async function* forwards(read, position) {
  for (let page = await read(position); page.length; page = await read({ offset: page.at(-1).offset + 1 })) yield* page;
}

/** The records between two offsets, and how many pages they fill. After two pages it gives up at `stoppedAt`. */
async function stretch(read, from, end, pageSize) {
  const found = [];
  let pages = 0;
  for await (const it of forwards(read, { offset: from })) {
    if (it.offset >= end) break;
    found.push(it);
    pages += Math.max(1 / pageSize, weigh(it) / PAGE_BYTES);
    if (it.offset === end - 1) break;
    if (pages > 2) return { stoppedAt: it.offset };
  }
  return { found, pages };
}

/**
 * Yields a partition's records before `end`, the newest first. Compaction and aborted transactions leave stretches
 * without records, so the span of offsets adapts until it holds about a page.
 */
async function* backwards(read, start, end, pageSize) {
  for (let [span, isBisecting] = [pageSize, false]; end > start;) {
    const from = Math.max(start, end - span);
    const { found, pages, stoppedAt } = await stretch(read, from, end, pageSize);
    if (!found) {
      [span, isBisecting] = [Math.ceil((end - stoppedAt) / 2), true];
      continue;
    }
    yield* found.toReversed();
    isBisecting &&= !found.length;
    [end, span] = [from, Math.max(1, Math.round(isBisecting ? span / 2 : span / Math.max(pages, 1 / 4)))];
  }
}

/** Merges the partitions by timestamp. Each keeps its own order. */
async function* merged(sources, direction) {
  const heads = await Promise.all(sources.map(async (source) => ({ source, record: (await source.next()).value })));
  for (;;) {
    const left = heads.filter((it) => it.record);
    if (!left.length) return;
    const first = left.reduce((a, b) => (direction * (b.record.timestamp - a.record.timestamp) < 0 ? b : a));
    yield first.record;
    first.record = (await first.source.next()).value;
  }
}

function source(topic, partitions, form, signal) {
  const pageSize = Math.max(8, Math.ceil((form.filter ? 1000 : STEP) / partitions.length));
  const each = partitions.map(({ index, start, stable }) => {
    const read = (position) =>
      json(
        `${topicPath(topic)}/partitions/${index}/records`,
        { ...position, format: 'binary', timeout: 0, max_records: pageSize },
        { signal },
      );
    if (form.from === 'newest') return backwards(read, Number(start), Number(stable), pageSize);
    if (form.from === 'time') return forwards(read, { timestamp: Math.max(0, new Date(form.time).getTime()) });
    const offset = Math.min(Math.max(Number(form.offset), Number(start)), Number(stable));
    return forwards(read, form.from === 'offset' ? { offset } : {});
  });
  return merged(each, form.from === 'newest' ? -1 : 1);
}

/** Yields the records of a search. The last poll's offsets would miss a record that was just sent. */
async function* searchRecords(topic, search) {
  const { signal } = search.abort;
  const { partitions } = await json('/ui/api/topic', { name: topic }, { signal });
  const all = chosen(partitions, search.partition);
  const readable = all.filter((it) => it.start != null && it.stable != null);
  search.skipped = all.filter((it) => !readable.includes(it)).map((it) => it.index);
  search.isHeld = readable.some((it) => Number(it.stable) < Number(it.end));
  yield* source(topic, readable, search, signal);
}

async function step(it) {
  if (it.isBusy) return;
  it.isBusy = true;
  try {
    const limit = it.searched + SEARCHED_MAX;
    for (let [found, bytes] = [0, 0]; found < STEP && bytes < STEP_BYTES && it.searched < limit; it.searched++) {
      const { value, done } = await it.source.next();
      if ((it.isDone = done)) break;
      const record = decodeRecord(value);
      if (passes(record, it.filter)) {
        it.records.push(record);
        it.matched++;
        found++;
        bytes += record.weight;
      }
      redraw();
    }
  } catch (error) {
    Object.assign(it, { error, isDone: true });
  }
  Object.assign(it, { isBusy: false, records: fitting(it.records.toReversed(), KEPT_MAX).reverse() });
  redraw();
}

function tally({ records, matched, searched, filter }) {
  const kept = records.length < matched ? `The last ${whole(records.length)} of ` : '';
  return kept + (filter ? `${whole(matched)} found in ${plural(searched, 'record')}` : plural(matched, 'record'));
}

function results(search) {
  const { records, searched, filter, error, isBusy, isDone } = search;
  if (!records.length && error) return failure(error);
  if (!records.length && isDone)
    return filter
      ? empty('No record matches the filter', `${plural(searched, 'record')} searched`)
      : empty('There are no records here');
  return [
    h('div', { key: search.id }, recordList(records)),
    error && notice('bad', error.message),
    h(
      'footer.pager',
      muted(isBusy ? 'Reading…' : tally(search)),
      !isDone && h('button', { onclick: act(() => step(search)) }, filter ? 'Search further' : 'Show more'),
    ),
  ];
}

export function recordsTab(topic) {
  const form = {
    partition: '',
    from: 'newest',
    offset: '0',
    time: dateTime(Date.now() - 600000)
      .slice(0, 19)
      .replace(' ', 'T'),
    filter: '',
  };
  let search = null;

  function open() {
    close();
    const abort = new AbortController();
    search = { id: performance.now(), abort, skipped: [], ...form, records: [], searched: 0, matched: 0 };
    search.source = searchRecords(topic, search);
    step(search);
  }

  const close = () => search?.abort.abort();

  const view = (data) =>
    h(
      'section.card',
      h(
        'form.controls',
        { onsubmit: act(open) },
        field('Partition', partitionBox(bind(form, 'partition'), data.partitions.length)),
        field(
          'From',
          h(
            'select',
            bind(form, 'from'),
            Object.entries(STARTS).map(([value, text]) => h('option', { value }, text)),
          ),
        ),
        form.from === 'offset' &&
          field('Offset', h('input.short', { type: 'number', min: 0, required: true, ...bind(form, 'offset') })),
        form.from === 'time' &&
          field('Local time', h('input', { type: 'datetime-local', step: 1, required: true, ...bind(form, 'time') })),
        field('Filter', filterBox(form, 'Text in a key, value or header')),
        h('button.primary', 'Read'),
      ),
      partitionsNotice(search.partition, data.partitions.length),
      search.skipped.length > 0 &&
        notice('warn', `These partitions are left out, because no leader responds: ${ranges(search.skipped)}`),
      search.isHeld &&
        notice('plain', 'An open transaction hides the newest records. The console reads only committed ones.'),
      results(search),
    );
  return { open, close, view };
}
