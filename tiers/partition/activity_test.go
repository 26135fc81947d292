package partition

import (
	"reflect"
	"testing"
)

func TestEveryActivityIsRegisteredOnce(t *testing.T) {
	registered := map[reflect.Type]int{}
	for _, r := range new(activities).list() {
		registered[reflect.TypeOf(r.activity).Elem()]++
	}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[activities]()) {
		if n := registered[f.Type]; n != 1 {
			t.Errorf("%s is registered %d times", f.Name, n)
		}
	}
}
