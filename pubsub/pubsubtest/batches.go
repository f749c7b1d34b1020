package pubsubtest

import "github.com/parley-go/parley/pubsub"

func batchTests() []test {
	return []test{
		{"KeepsTheOrder", batchKeepsTheOrder},
		{"InvalidRecordStoresNothing", invalidRecordStoresNothing},
		{"IsSafeToRepeatWithIDs", batchIsSafeToRepeatWithIDs},
		{"BatchEndsAtAnIDWithAnotherKey", batchEndsAtAnIDWithAnotherKey},
	}
}

// as returns the broker as an optional interface, or skips the test.
func as[T any](f *fixture) T {
	f.Helper()
	broker, ok := f.broker.(T)
	if !ok {
		f.Skipf("%T does not implement the interface", f.broker)
	}
	return broker
}

func batchKeepsTheOrder(f *fixture) {
	var records []pubsub.Record
	for _, key := range distinctKeys(100) {
		records = append(records, pubsub.Record{Key: key, Value: []byte(key), Headers: []pubsub.Header{{Name: "h", Value: key}}})
	}
	records[50].Value = make([]byte, pubsub.MaxValue/2)
	offsets, err := as[pubsub.BatchAppender](f).AppendBatch(f.ctx, topic, records)
	f.must(err)
	f.restart()
	f.wantOffsets(nil, offsets...)
	var stored []pubsub.Record
	for _, m := range f.read(nil) {
		stored = append(stored, pubsub.Record{Key: m.Key, Value: m.Value, Headers: []pubsub.Header{{Name: "h", Value: m.Headers["h"]}}})
	}
	equal(f, "messages", stored, records)
}

func invalidRecordStoresNothing(f *fixture) {
	broker := as[pubsub.BatchAppender](f)
	large := make([]byte, pubsub.MaxValue+1)
	offsets, err := broker.AppendBatch(f.ctx, topic, []pubsub.Record{{Value: large[:pubsub.MaxValue/2]}, {Value: large}})
	f.wantError("AppendBatch", err, pubsub.ErrInvalid)
	equal(f, "offsets", len(offsets), 0)
	offsets, err = broker.AppendBatch(f.ctx, topic, nil)
	f.must(err)
	equal(f, "offsets of an empty batch", len(offsets), 0)
	f.wantOffsets(nil)
}

func batchIsSafeToRepeatWithIDs(f *fixture) {
	if !f.config.Extended {
		f.Skip("Config.Extended is not set")
	}
	f.appendWith("", pubsub.ID("b"))
	with := func(id string) pubsub.Record { return pubsub.Record{Headers: []pubsub.Header{pubsub.ID(id)}} }
	for _, want := range [][]pubsub.Offset{{2, 1, 3, 2, 4}, {2, 1, 5, 2, 4}} {
		offsets, err := as[pubsub.BatchAppender](f).AppendBatch(f.ctx, topic, []pubsub.Record{with("a"), with("b"), {}, with("a"), with("c")})
		f.must(err)
		equal(f, "offsets", offsets, want)
	}
}

func batchEndsAtAnIDWithAnotherKey(f *fixture) {
	if !f.config.Extended {
		f.Skip("Config.Extended is not set")
	}
	with := func(key, id string) pubsub.Record {
		return pubsub.Record{Key: key, Headers: []pubsub.Header{pubsub.ID(id)}}
	}
	for range 2 { // the original is in the batch, and then in the topic
		offsets, err := as[pubsub.BatchAppender](f).AppendBatch(f.ctx, topic, []pubsub.Record{with("a", "1"), with("b", "2"), with("c", "1"), with("d", "3")})
		f.wantError("AppendBatch", err, pubsub.ErrInvalid)
		stored := f.read(nil)
		if len(offsets) > min(len(stored), 2) {
			f.Fatalf("AppendBatch has returned the offsets %d, and the topic has %d messages", offsets, len(stored))
		}
		for i, offset := range offsets {
			equal(f, "offset", offset, stored[i].Offset)
			equal(f, "Key", stored[i].Key, "ab"[i:i+1])
		}
	}
}
