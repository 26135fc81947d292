package erase

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/strandline-io/strandline/testenv/bubble"
	"github.com/strandline-io/strandline/tiers"
)

func TestObstaclesBlockOnlyWhileTheyLast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var l roundLog
		want := func(when string, got reasons, waiting, blocked int) {
			t.Helper()
			if len(got.waiting) != waiting || len(got.blocked) != blocked {
				t.Errorf("%s: %+v", when, got)
			}
		}
		offline := []tiers.NodeID{2}
		l.note(errors.New("the bucket is down"))
		want("at first", l.summary(offline, true), 2, 0)
		time.Sleep(patience + time.Second)
		want("after a minute", l.summary(offline, true), 0, 2)
		l.begin()
		want("during a round that has not failed", l.summary(nil, false), 0, 0)
		want("when the node restarts again", l.summary(offline, true), 1, 0)
		l.note(errors.New("another failure"))
		want("after a new failure", l.summary(nil, true), 1, 0)
	})
}

func TestStatusShowsTheStepsInProgress(t *testing.T) {
	var l roundLog
	first := l.doing("first")
	l.doing("second")
	l.doing("third")
	first()
	if got := fmt.Sprint(l.describeSteps(t.Context())); got != "[second third]" {
		t.Error(got)
	}
	l.note(errors.New("no bucket"))
	l.begin()
	if got := l.describeSteps(t.Context())[0]; got != "second; the previous attempt failed: no bucket" {
		t.Error(got)
	}
	l.forgetFailure()
	if got := l.describeSteps(t.Context())[0]; got != "second" {
		t.Error(got)
	}
}
