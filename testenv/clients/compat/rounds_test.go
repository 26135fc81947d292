package compat

import (
	"fmt"
	"slices"
	"testing"
)

// A broker is warm once its last agreeingRounds rounds are within tolerance of each other. Kafka's JVM
// more than doubles its rate during the first four.
const (
	agreeingRounds = 3
	tolerance      = 1.1
	maxWarmUps     = 9
)

// sample holds one figure of several rounds.
type sample []float64

// settled reports whether the last rounds agree.
func (s sample) settled() bool {
	last := s[max(0, len(s)-agreeingRounds):]
	return len(last) == agreeingRounds && slices.Max(last) <= tolerance*slices.Min(last)
}

// String returns the median and the range.
func (s sample) String() string {
	digits := 1
	if middle(s) >= 100 {
		digits = 0
	}
	return fmt.Sprintf("%.*f (%.*f–%.*f)", digits, middle(s), digits, slices.Min(s), digits, slices.Max(s))
}

// over returns the ratio of two medians.
func (s sample) over(base sample) float64 { return middle(s) / middle(base) }

// inTurns warms each broker up until the first figure of its rounds has settled, and then runs the
// counted rounds in turns. It returns the samples by contender and figure. Each round gets an unused topic name.
func inTurns(
	b *testing.B, name string, all []contender, counted int, round func(c contender, topic string) []float64,
) [][]sample {
	b.Helper()
	warm := map[int]bool{}
	for i, c := range all {
		if !warm[c.pid] {
			warmUp(b, fmt.Sprint(name, "-warm-", i), c, round)
		}
		warm[c.pid] = true
	}
	return alternate(b, name, all, counted, round)
}

// warmUp runs rounds until their first figure has settled.
func warmUp(b *testing.B, name string, c contender, round func(c contender, topic string) []float64) {
	b.Helper()
	if testing.Short() {
		return
	}
	var seen sample
	for !seen.settled() && len(seen) < maxWarmUps {
		seen = append(seen, round(c, fmt.Sprint("strandline-bench-", name, "-", len(seen)))[0])
	}
	b.Logf("%s: warm-up of %s: %.4g, settled: %t", name, c.name, []float64(seen), seen.settled())
}

// alternate is inTurns without the warm-up.
func alternate(
	b *testing.B, name string, all []contender, counted int, round func(c contender, topic string) []float64,
) [][]sample {
	b.Helper()
	if testing.Short() {
		counted = 1
	}
	samples := make([][]sample, len(all))
	for n := range counted {
		for i, c := range all {
			figures := round(c, fmt.Sprint("strandline-bench-", name, "-", i, "-", n))
			b.Logf("%s: %s: %.4g", name, c.name, figures)
			if n == 0 {
				samples[i] = make([]sample, len(figures))
			}
			for k, figure := range figures {
				samples[i][k] = append(samples[i][k], figure)
			}
		}
	}
	return samples
}

func TestWarmUpLastsUntilRoundsAgree(t *testing.T) {
	rates := sample{191, 332, 415, 442, 459, 437}
	for n := range len(rates) + 1 {
		if got := rates[:n].settled(); got != (n == len(rates)) {
			t.Errorf("settled after %d rounds: %t", n, got)
		}
	}
}
