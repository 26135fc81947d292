package remote

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
)

// Put sends the whole body again after a failure, unless the driver retries parts with RetryStep.
func (r *retrier) Put(ctx context.Context, key string, body Body, o PutOptions) (out Object, err error) {
	if o.If != (Cond{}) {
		return r.putIf(ctx, key, body, o)
	}
	ctx = context.WithValue(ctx, stepRetrierKey{}, r)
	err = r.do(ctx, "put", key, body.Size(), func(ctx context.Context) error {
		out, err = r.Bucket.Put(ctx, key, body, o)
		return err
	})
	return out, err
}

// putIf is Put with a condition. After an error other than an unknown outcome it retries without
// reading back. If a retry then fails its precondition, it reads the object back, because an
// earlier attempt may have been applied after all.
func (r *retrier) putIf(ctx context.Context, key string, body Body, o PutOptions) (Object, error) {
	ctx, cancel := WithPatience(ctx, r.o.ConditionalTimeout+transferTime(body.Size()), errCallTimeout)
	defer cancel()
	t := r.tries("put", key)
	var priorErr error // the most informative earlier failure
	for {
		var out Object
		err := r.attempt(ctx, body.Size(), func(ctx context.Context) (err error) {
			out, err = r.Bucket.Put(ctx, key, body, o)
			return err
		})
		lost := errors.Is(err, ErrPrecondition)
		switch {
		case err == nil:
			return out, nil
		case lost && priorErr == nil:
			return Object{}, Fail("put", key, err)
		case !lost && (priorErr == nil || outcomeUnknown(err)):
			priorErr = err
		}
		if lost || outcomeUnknown(err) {
			out, now, rerr := r.readBack(ctx, key, body, o.If)
			switch {
			case rerr != nil:
				return Object{}, Fail("put", key, unknown(priorErr, rerr))
			case now == isOurs:
				return out, nil
			case now == changed && outcomeUnknown(priorErr):
				return Object{}, Fail("put", key, unknown(priorErr, errors.New("the key now holds a different object, so the upload either failed or was overwritten")))
			case now == changed:
				return Object{}, Fail("put", key, fmt.Errorf("%w; an earlier attempt failed with: %w", ErrPrecondition, priorErr))
			}
		}
		if lost { // the precondition failed although the object is unchanged
			err = priorErr
		}
		if again := t.again(ctx, err); again != nil {
			if outcomeUnknown(priorErr) || outcomeUnknown(again) {
				again = unknown(again, nil)
			}
			return Object{}, Fail("put", key, again)
		}
	}
}

func outcomeUnknown(err error) bool {
	return errors.Is(err, ErrUnknownOutcome) || errors.Is(err, errAttemptTimeout) || errors.Is(err, errCallTimeout)
}

func unknown(err, why error) error {
	if !errors.Is(err, ErrUnknownOutcome) {
		err = fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	if why != nil {
		err = fmt.Errorf("%w; reading the object back to determine the outcome: %w", err, why)
	}
	return err
}

// found is the result of reading back a conditional Put.
type found uint8

const (
	unchanged found = iota // the condition still holds, so the Put was not applied
	isOurs
	changed // by another writer
)

// readBack resolves a Put with an unknown outcome.
func (r *retrier) readBack(ctx context.Context, key string, body Body, cond Cond) (Object, found, error) {
	stored, out, err := r.Get(ctx, key, Range{})
	if errors.Is(err, ErrNotFound) {
		if cond.Absent {
			return Object{}, unchanged, nil
		}
		return Object{}, changed, nil
	}
	if err != nil {
		return Object{}, changed, err
	}
	defer func() { _ = stored.Close() }() // it was only read
	same := out.Size == body.Size()
	if same {
		if same, err = sameBytes(stored, body); err != nil {
			return Object{}, changed, err
		}
	}
	switch {
	case same && out.ETag != cond.ETag:
		return out, isOurs, nil
	case !cond.Absent && out.ETag == cond.ETag:
		return out, unchanged, nil
	}
	return out, changed, nil
}

// sameBytes compares the stored bytes with the body. Comparing CRC-32Cs is not enough, because
// another writer's body could have the same checksum.
func sameBytes(stored io.Reader, body Body) (bool, error) {
	sent, err := body.Open(0, body.Size())
	if err != nil {
		return false, fmt.Errorf("read the data to upload: %w", err)
	}
	defer func() { _ = sent.Close() }() // it was only read
	a, b := make([]byte, 32<<10), make([]byte, 32<<10)
	for {
		n, errA := io.ReadFull(stored, a)
		m, errB := io.ReadFull(sent, b)
		switch {
		case errA != nil && !errors.Is(errA, io.EOF) && !errors.Is(errA, io.ErrUnexpectedEOF):
			return false, errA
		case errB != nil && !errors.Is(errB, io.EOF) && !errors.Is(errB, io.ErrUnexpectedEOF):
			return false, fmt.Errorf("read the data to upload: %w", errB)
		case !bytes.Equal(a[:n], b[:m]):
			return false, nil
		case errA != nil:
			return true, nil
		}
	}
}
