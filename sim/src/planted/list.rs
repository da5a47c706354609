//! The planted bugs from M81 on: each is one branch in core, at `knobs.has(NUMBER)`.

/// Number, and what it does. M81 to M90 are the edits of the first review (its finding 44).
pub(super) const NUMBERED: &[(u16, &str)] = &[
    (
        81,
        "a call that ends without an answer keeps what its request held",
    ),
    (
        82,
        "a parked fetch is not woken when records become visible",
    ),
    (
        83,
        "a journal that was read back whole is not synced before it is promised on",
    ),
    (
        84,
        "DeleteRecords is answered before the log start is durable",
    ),
    (85, "the checksum of a segment's rows is not compared"),
    (86, "after a failed read its first batch is not tried alone"),
    (
        87,
        "a connection's calls begin before the one before them has ended",
    ),
    (88, "a full disk while the journal grows stops the broker"),
    (89, "a folder is named by its topic's name alone"),
    (90, "a batch that ends where the log starts is kept"),
    (
        91,
        "a fetch that waits for a partition is not told that it was removed",
    ),
    (92, "what fits overtakes what waits for room"),
    (93, "DeleteRecords goes beyond the high watermark"),
    (94, "a fetch gives batches above the high watermark"),
    (
        95,
        "a batch that is sent again is acknowledged before the first one is durable",
    ),
    (
        96,
        "a batch that is in the log already is refused for want of room",
    ),
    (97, "no manifest says that segments were dropped"),
    (98, "a shard goes on waking a fetch that is over"),
    (99, "a read that the log start has overtaken is answered"),
    (
        100,
        "the ring's last pages take a block while a write-behind could add to it",
    ),
    (101, "the block that names a folder to be removed is freed"),
    (102, "an idle shard attests nothing"),
    (103, "producers are forgotten after a second"),
    (104, "the ring's freed blocks are never taken back"),
    (105, "a manifest takes one offset too much out of the tail"),
    (
        106,
        "files of dropped segments are forgotten before their removal is durable",
    ),
    (
        107,
        "a removed partition is forgotten before its folder's removal is durable",
    ),
    (
        108,
        "the first batch of a carried tail is taken for one in its old block",
    ),
    (110, "the ring is larger before its file is"),
    (111, "a block that was not synced counts as durable"),
    (
        112,
        "a topic that opts out of syncing is synced a record late",
    ),
    (
        113,
        "a failed write-behind leaves what it said of its segments",
    ),
    (
        114,
        "a connection that waited for its socket is not listed again",
    ),
    (115, "calls of a connection that is gone stay parked"),
    (116, "a call whose time is up is not answered"),
    (
        117,
        "a fetch for which there is little room waits for all that it wants",
    ),
    (
        118,
        "what moved while a fetch was looked at does not wake it",
    ),
    (
        119,
        "every partition of a fetch gives a batch beyond its limit",
    ),
    (
        120,
        "a fetch of several partitions does not wait for the first",
    ),
    (121, "a producer id is given out twice"),
    (122, "the first producer id of a block is given out twice"),
    (
        123,
        "a partition that moves is dropped before it is durable in its new home",
    ),
    (124, "the files of a partition that moved are removed"),
    (125, "a shard stops although others may ask it something"),
    (
        126,
        "an ask does not wait for the metadata that its asker acted on",
    ),
    (127, "a leader goes on in the epoch of its last life"),
    (
        128,
        "asks that wait for metadata are looked at only with the first of it",
    ),
    (140, "files that no journal lists are removed unread"),
    (
        141,
        "a folder is not looked through where no tail was read back",
    ),
    (
        142,
        "files that a manifest names are removed though a segment may have taken the name since",
    ),
    (
        143,
        "a journal file that is shorter than its header says is read as far as it goes",
    ),
    (
        144,
        "every batch of a topic that opts out of syncing puts the flush off",
    ),
    (
        145,
        "a fetch of several shards has more than its bytes in all",
    ),
    (
        146,
        "a lookup by time tells the present leader epoch and not the record's",
    ),
    (147, "a fetch that ends where a segment does waits for more"),
    (
        148,
        "a connection that is gone and had no call is not forgotten",
    ),
    (149, "a lookup in a partition that is gone keeps its place"),
    (
        150,
        "a start leaves partitions that it read back with default configs",
    ),
    (152, "only one batch that waited for room goes on in a turn"),
    (
        153,
        "a segment's largest timestamp is that of its last batch",
    ),
    (155, "a failed removal of a folder keeps its place"),
    (
        156,
        "a plain batch overtakes a compressed one that is being looked into",
    ),
    (
        157,
        "retention by bytes drops a segment though too little is left without it",
    ),
    (
        158,
        "the latest offset is the log's end and not the high watermark",
    ),
    (
        159,
        "an answer is late by the time since its connection's last one",
    ),
    (160, "files that were to go are not removed after a start"),
    (
        161,
        "a refusal by the ledger does not wait for the records that it rests on",
    ),
    (
        162,
        "a lookup by time goes back to before the log start while that is written behind",
    ),
    (
        163,
        "a producer's second batch is taken though its first was refused and will come again",
    ),
    (
        201,
        "an old leader epoch is answered as if it had no record",
    ),
    (
        202,
        "retention judges new records by when their segment was last written to",
    ),
    (
        203,
        "a lookup by time passes over a segment whose youngest record is of that time",
    ),
    (
        204,
        "a fetch is not woken by what was on its way to the disk when it came",
    ),
    (205, "the rows beside a segment are not synced"),
    (
        206,
        "a snapshot of the metadata names the offset before what is on its way to the disk",
    ),
    (207, "a shard remembers every ask that it has answered"),
    (
        208,
        "a fetch is told that there is nothing where something cannot be read",
    ),
    (209, "the rows beside a dropped segment are not removed"),
    (
        210,
        "a produce with acks=0 that failed does not close its connection",
    ),
    (211, "retention by bytes leaves twice as much"),
    (
        212,
        "one partition that cannot be written makes others refuse batches",
    ),
    (
        213,
        "the earliest offset comes with the leader's epoch and not with its own",
    ),
    (214, "batches of an old producer epoch are taken"),
    (
        215,
        "a reader at the end of its last record's epoch is told that it has parted",
    ),
    (216, "the ring frees blocks that hold metadata"),
    (217, "fetches of other shards' connections are not woken"),
    (218, "batches with gzip are refused"),
    (219, "retention by time keeps records ten times as long"),
    (
        220,
        "a wall clock that is put back is not believed, and new records seem old",
    ),
    (221, "retention by time counts from when a segment was begun"),
    (222, "shards' blocks of producer ids overlap"),
    (223, "once the wall clock is sure, retention trusts producers' timestamps"),
    (224, "a topic's retention.bytes is accepted and ignored"),
    (225, "a deleted topic's folder that cannot be removed stops the broker"),
    (226, "a question for metadata that allows no creation creates"),
    (227, "with another number of shards, a folder that cannot be removed keeps the broker from starting"),
    (228, "batches with acks=0 whose client has closed are dropped"),
    (229, "DeleteRecords up to the end deletes nothing and says that it did"),
    (230, "batches with lz4 that grow more than fourfold are refused"),
    (231, "a producer's sequences do not go on from 0 after the largest"),
    (232, "who named an old leader epoch is told one that has not begun"),
    (233, "a fetch says that one record less is stable"),
    (234, "a leader epoch below all that are kept is called unknown"),
    (235, "a batch of which only the first record is there already is taken for a duplicate"),
    (236, "a producer that is not known must begin at sequence 0"),
    (237, "a batch that no journal holds is refused as if there might be room later"),
    (238, "retention leaves the segment that is being filled alone"),
    (239, "a folder bears its topic's whole name"),
    (240, "a start forgets the folders of partitions that were dropped"),
    (241, "a start deletes partitions that its metadata does not know"),
    (242, "a pause that is over stays a deadline"),
    (243, "producers are remembered for a week"),
    (244, "producers are forgotten after an hour"),
];
