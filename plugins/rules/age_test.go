package rules

import (
	"testing"
	"time"
)

func TestStageKnowsWhenAVerdictCanChange(t *testing.T) {
	hour := time.Hour.Milliseconds() // the age of the record
	for condition, want := range map[string]int64{
		`key == "x"`:                                   never,
		`age < duration("1m")`:                         never,
		`key == "x" && age > duration("2h")`:           never,
		`age > duration("1h")`:                         now + 1,
		`age > duration("1.5d1h")`:                     now + 36*hour,
		`duration(value.ttl) <= age`:                   now + 2*hour,
		`["5h", "2h"].exists(d, age > duration(d))`:    now + hour,
		`age.getHours() > 5`:                           now,
		`age > age + age`:                              now,
		`[age + age].all(age, age > duration("100h"))`: now,
	} {
		st := begin(t, dropRule(condition), nil)
		results(t, st, 0, record(`{"ttl": "3h"}`))
		if got, _, _ := st.Note(0); got != want {
			t.Errorf("%s: got %d, want %d", condition, got, want)
		}
	}
	for value, module := range map[string]Module{"{": nil, "{}": &keepAll{}} {
		st := begin(t, "- drop: value.a", module)
		results(t, st, 0, record(value))
		if got, _, _ := st.Note(0); got > now {
			t.Errorf("%s with the module %v would not be examined again until %d", value, module, got)
		}
	}
}
