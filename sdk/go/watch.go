package quorate

import (
	"context"
	"errors"
	"io"
	"iter"
	"strconv"

	pb "github.com/quorate/quorate/sdk/go/quoratev1"
)

// WatchOptions selects events. The zero value selects all events from when the iteration begins.
type WatchOptions struct {
	// TxID selects the events of one transaction, by default from its first event on.
	TxID string
	// FromRevision is the first revision of the replicated log to deliver.
	FromRevision uint64
	// PastOnly ends the watch after the events that exist now.
	PastOnly bool
}

// Watch yields each event of the replicated log once, and reconnects until the context ends. An
// error is the last item of the sequence.
func (c *Client) Watch(ctx context.Context, options WatchOptions) iter.Seq2[*pb.BoardEvent, error] {
	return func(yield func(*pb.BoardEvent, error) bool) {
		at := cursor{WatchOptions: options}
		for failures := 0; ; failures++ {
			err := c.follow(ctx, &at, func(event *pb.BoardEvent) bool {
				failures = 0
				return yield(event, nil)
			})
			if err == nil {
				return
			}
			if err := c.pause(ctx, failures, err); err != nil {
				yield(nil, err)
				return
			}
		}
	}
}

// A cursor is the position of a watch. A stream can break between two events of one revision. The
// next stream therefore starts at that same revision, and the delivered events are skipped.
type cursor struct {
	WatchOptions
	delivered int
}

// follow reads one stream. It returns nil if the watch is complete.
func (c *Client) follow(ctx context.Context, at *cursor, deliver func(*pb.BoardEvent) bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := c.votes.Watch(ctx, &pb.WatchRequest{TxId: at.TxID, FromRevision: at.FromRevision, PastOnly: at.PastOnly})
	if err != nil {
		return err
	}
	header, err := stream.Header()
	if err != nil {
		return err
	}
	for _, text := range header.Get("quorate-from-revision") {
		if revision, err := strconv.ParseUint(text, 10, 64); err == nil {
			at.FromRevision = revision
		}
	}
	for received := 0; ; {
		answer, err := stream.Recv()
		switch {
		case errors.Is(err, io.EOF) && at.PastOnly:
			return nil
		case errors.Is(err, io.EOF):
			return endedEarly()
		case err != nil:
			return err
		case answer.Event == nil:
			continue
		case answer.Event.Revision != at.FromRevision:
			at.FromRevision, at.delivered, received = answer.Event.Revision, 0, 0
		}
		if received++; received > at.delivered {
			at.delivered = received
			if !deliver(answer.Event) {
				return nil
			}
		}
	}
}
