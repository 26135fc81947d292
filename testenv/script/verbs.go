package script

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/tiers"
)

// action is a parsed step. It runs on its own goroutine and returns its outcome, which is empty for
// plain success.
type action func(*World) string

// verb is a kind of step. In its usage, capital letters mark arguments and brackets mark optional
// parts.
type verb struct {
	usage string
	read  func(*args) action
}

// verbs returns all verbs by name.
func verbs() map[string]verb {
	all := clientVerbs()
	maps.Copy(all, topicVerbs())
	maps.Copy(all, worldVerbs())
	return all
}

// parseAction looks up the verb in the first word and parses its arguments.
func parseAction(words []string) (action, error) {
	if len(words) == 0 {
		return nil, errors.New("there is no verb")
	}
	all := verbs()
	a := &args{words: words[1:]}
	v, ok := all[words[0]]
	if !ok {
		return nil, fmt.Errorf("there is no verb %q; the closest is %q", words[0], broker.Closest(words[0], slices.Collect(maps.Keys(all))))
	}
	act := v.read(a)
	if a.err == nil && len(a.words) > 0 {
		a.err = fmt.Errorf("%q is left over", strings.Join(a.words, " "))
	}
	if a.err != nil {
		return nil, fmt.Errorf("%w; usage: %s", a.err, v.usage)
	}
	return act, nil
}

// args holds the words after a verb and the first parse error.
type args struct {
	words []string
	err   error
}

func (a *args) fail(format string, more ...any) {
	if a.err == nil {
		a.err = fmt.Errorf(format, more...)
	}
}

// word takes the next word.
func (a *args) word(what string) string {
	if len(a.words) == 0 {
		a.fail("%s is missing", what)
		return ""
	}
	w := a.words[0]
	a.words = a.words[1:]
	return w
}

// maybe consumes the next word if it equals word.
func (a *args) maybe(word string) bool {
	if len(a.words) == 0 || a.words[0] != word {
		return false
	}
	a.words = a.words[1:]
	return true
}

func (a *args) number(what string) int64 {
	w := a.word(what)
	n, err := strconv.ParseInt(w, 10, 64)
	if w != "" && err != nil {
		a.fail("%s must be a number, not %q", what, w)
	}
	return n
}

func (a *args) duration(what string) time.Duration {
	w := a.word(what)
	d, err := time.ParseDuration(w)
	if w != "" && err != nil {
		a.fail("%s must be a duration such as 5s, not %q", what, w)
	}
	return d
}

// option consumes "name NUMBER" anywhere in the remaining words. It returns otherwise if name is
// absent.
func (a *args) option(name string, otherwise int64) int64 {
	i := slices.Index(a.words, name)
	if i < 0 {
		return otherwise
	}
	rest := args{words: slices.Clone(a.words[i+1:])}
	n := rest.number(name)
	if rest.err != nil {
		a.fail("%w", rest.err)
	}
	a.words = append(a.words[:i:i], rest.words...)
	return n
}

// partition consumes TOPIC or TOPIC/INDEX. The index defaults to 0.
func (a *args) partition() tiers.TopicPartition {
	name, index, ok := strings.Cut(a.word("the topic"), "/")
	tp := tiers.TopicPartition{Topic: name}
	if !ok {
		return tp
	}
	n, err := strconv.ParseInt(index, 10, 32)
	if err != nil {
		a.fail("partition %q is not a number", index)
	}
	tp.Partition = int32(n)
	return tp
}

// settings consumes the remaining words as KEY=VALUE pairs.
func (a *args) settings() map[string]*string {
	out := map[string]*string{}
	for _, w := range a.words {
		key, value, ok := strings.Cut(w, "=")
		if !ok {
			a.fail("%q is not KEY=VALUE", w)
		}
		out[key] = &value
	}
	a.words = nil
	return out
}
