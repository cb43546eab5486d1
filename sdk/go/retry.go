package quorate

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

const (
	defaultTimeout = 30 * time.Second
	firstPause     = 50 * time.Millisecond
	longestPause   = 2 * time.Second
)

// call repeats a unary call. Every method of the API is safe to repeat.
func call[Q, A any](
	ctx context.Context, c *Client, method func(context.Context, Q, ...grpc.CallOption) (A, error), request Q,
) (answer A, err error) {
	began := time.Now()
	err = c.retry(ctx, func(ctx context.Context) (err error) {
		// A repeated approval must not end a stop that was made since its first attempt.
		waited := strconv.FormatInt(time.Since(began).Milliseconds(), 10)
		answer, err = method(metadata.AppendToOutgoingContext(ctx, "quorate-queued-ms", waited), request)
		return err
	})
	return answer, err
}

func (c *Client) retry(ctx context.Context, attempt func(context.Context) error) error {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, defaultTimeout)
		defer cancel()
	}
	for failures := 0; ; failures++ {
		err := attempt(ctx)
		if err == nil {
			return nil
		}
		if err := c.pause(ctx, failures, err); err != nil {
			return err
		}
	}
}

// pause waits before the next attempt, or returns an error if another attempt is pointless.
func (c *Client) pause(ctx context.Context, failures int, cause error) error {
	err, ok := errors.AsType[*Error](cause)
	if !ok {
		err = fromStatus(status.Convert(cause))
	}
	if !err.Retryable || c.conn.GetState() == connectivity.Shutdown {
		return err
	}
	if deadline, ok := ctx.Deadline(); ok && err.RetryAfter > max(time.Until(deadline), 0) {
		return err
	}
	half := min(firstPause<<min(failures, 10), longestPause) / 2
	select {
	case <-ctx.Done():
		return fmt.Errorf("%w (%w)", err, ctx.Err())
	case <-time.After(max(err.RetryAfter, half+rand.N(half))):
		return nil
	}
}
