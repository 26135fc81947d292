package erase

// Summing up a search, and the selectors that it suggests. These functions are pure.

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/strandline-io/strandline/gateway/admin/client"
	"github.com/strandline-io/strandline/gateway/human"
	"github.com/strandline-io/strandline/plugins/field"
)

// A place is what follows the colon in a target, or otherPlaces.
const (
	wholeKey    = "key"
	keyPlace    = "key="
	fieldPlace  = "field="
	headerPlace = "header="
	otherPlaces = "elsewhere"
)

// maxFindings limits the places of a topic. Warnings can take half of them.
const maxFindings = 40

// placesOf returns the places that a request compares.
func placesOf(by client.EraseBy) (places []string) {
	if by.Key {
		places = []string{wholeKey}
	}
	places = appendNew(places, keyPlace, by.KeyReadings)
	return appendNew(appendNew(places, headerPlace, by.Headers), fieldPlace, by.Fields)
}

// addFinding adds the counts of f to those of its place.
func addFinding(to []client.EraseFinding, f client.EraseFinding) []client.EraseFinding {
	i := slices.IndexFunc(to, func(o client.EraseFinding) bool { return o.Kind == f.Kind && o.Place == f.Place })
	switch full := len(to) >= maxFindings || f.Records == 0 && len(to) >= maxFindings/2; {
	case i >= 0:
		to[i].Records += f.Records
		to[i].Others += f.Others
		to[i].OnlyNumbers = to[i].OnlyNumbers && f.OnlyNumbers
		return to
	case full && f.Place != otherPlaces:
		f.Kind, f.Place = client.FindingElsewhere, otherPlaces
		return addFinding(to, f)
	}
	return append(to, f)
}

// excess returns f with the counts by which it exceeds those of its place.
func excess(known []client.EraseFinding, f client.EraseFinding) client.EraseFinding {
	for _, o := range known {
		if o.Kind == f.Kind && o.Place == f.Place {
			f.Records, f.Others = max(f.Records-o.Records, 0), max(f.Others-o.Others, 0)
		}
	}
	return f
}

// addSurveyed adds the result for one partition. After a repeated search, the counts are lower bounds,
// because the share of the earlier one is unknown.
func (r *part) addSurveyed(index int32, found surveyed) {
	st, repeated := &r.Status, r.Bounds != nil && r.Bounds[index].Searched != nil
	before, compared := *cmp.Or(st.Compared, new(int64)), found.Tallies[index].Compared
	if repeated {
		compared = max(compared-before, 0)
	}
	if st.By != nil {
		st.Compared = new(before + compared)
	}
	r.warnOfSchemas(found.Schemas)
	findings, searched := found.Findings[index]
	if !searched {
		return
	}
	if r.Bounds != nil {
		r.Bounds[index].Searched = new(found.Tips[index])
	}
	for _, f := range findings {
		if repeated {
			f = excess(st.Findings, f)
		}
		st.Findings = addFinding(st.Findings, f)
	}
	r.describeFindings()
	st.Partitions[index].Searched = true
	st.Searched = !slices.ContainsFunc(st.Partitions, func(p client.ErasePartition) bool { return !p.Searched })
	if st.Searched && st.By != nil && *st.Compared == 0 && !repeated {
		st.Warnings = append(st.Warnings, fmt.Sprintf("no record of %s has a %s", st.Topic, st.By))
	}
}

func (r *part) describeFindings() {
	st := &r.Status
	for i := range st.Findings {
		f := &st.Findings[i]
		f.Dismissed = slices.Contains(r.Search.Dismissed, "") || slices.Contains(r.Search.Dismissed, f.Place)
		f.Text = describe(st.Topic, *f)
	}
	slices.SortStableFunc(st.Findings, func(a, b client.EraseFinding) int { return cmp.Compare(a.Place, b.Place) })
	st.Suggested = suggest(st.Topic, r.Selector.compared(), st.Findings)
}

func describe(topic string, f client.EraseFinding) string {
	what, records := "identifier", human.Count(f.Records, "record")
	if f.OnlyNumbers {
		what = "number"
	}
	others := human.Count(f.Others, "record") + " that may belong to others"
	if f.Records == 0 {
		records = others
	} else if f.Others > 0 {
		records += ", and in " + others
	}
	switch f.Kind {
	case client.FindingBinary:
		return fmt.Sprintf("the keys of %s begin with a zero byte and are in no known format, so a list of text "+
			"cannot match them; check schema_registry.url, compare a field, or list their bytes in hex", topic)
	case client.FindingUnread:
		return fmt.Sprintf("%s of %s may have a schema ID, and could not be searched because the schema registry is "+
			"unavailable or does not list its schemas", human.Count(f.Records+f.Others, "record"), topic)
	case client.FindingEmbedded:
		return fmt.Sprintf("%s:%s is a string that holds JSON, with a listed %s in %s; no path leads into it, so "+
			"select such records by their keys or another field", topic, f.Place, what, records)
	case client.FindingNear:
		return fmt.Sprintf("%s:%s differs from a line of the list only by case, spaces, accents, zeros, quotes or "+
			"further columns in %s", topic, f.Place, records)
	}
	return fmt.Sprintf("%s:%s has a listed %s in %s", topic, f.Place, what, records)
}

// suggest returns the targets that would also erase the records of the open findings, as far as those are
// unlikely to be chance. They repeat what is compared already, because a topic's name overrides a prefix.
func suggest(topic string, by client.EraseBy, findings []client.EraseFinding) []string {
	named := placesOf(by)
	var added []string
	for _, f := range findings {
		if !f.Open() || f.Kind == client.FindingEmbedded || f.Place == otherPlaces || slices.Contains(named, f.Place) {
			continue
		}
		if slices.ContainsFunc(findings, func(o client.EraseFinding) bool { return widens(f.Place, o.Place) }) {
			continue
		}
		column := columnOf(f.Place)
		sameColumn := column != "" && slices.ContainsFunc(named, func(p string) bool { return columnOf(p) == column })
		sameKey := f.Kind == client.FindingKey && column == "" && (by.Key || len(by.KeyReadings) > 0)
		if sameColumn && f.Kind == client.FindingField || f.Others == 0 && (sameColumn || sameKey || !f.OnlyNumbers) {
			added = append(added, f.Place)
		}
	}
	if len(added) == 0 {
		return nil
	}
	for i, place := range named {
		if slices.Contains(by.IgnoreCase, place) {
			named[i] = "ignore-case:" + place
		}
	}
	return appendNew(nil, topic+":", append(named, added...))
}

// widens reports whether a place also selects another one, because it has [*] instead of a name.
func widens(place, other string) bool {
	root, wide := splitPlace(place)
	otherRoot, narrow := splitPlace(other)
	return place != other && root == otherRoot &&
		slices.EqualFunc(wide, narrow, func(a, b field.Step) bool { return a == b || a.Index == field.Every })
}

// splitPlace separates a place from its path, if it has one.
func splitPlace(place string) (root string, _ field.Path) {
	text, isField := strings.CutPrefix(place, fieldPlace)
	if !isField {
		root, text, _ = strings.Cut(place, ":")
	}
	path, err := field.ParsePath(text)
	if err != nil {
		return place, nil
	}
	return root, path
}

// columnOf returns the path of a place, if it has one, without the envelopes of Kafka Connect and Debezium.
func columnOf(place string) string {
	path, isField := strings.CutPrefix(place, fieldPlace)
	if !isField {
		_, path, _ = strings.Cut(place, ":")
	}
	for _, envelope := range []string{"payload.", "before.", "after."} {
		path = strings.TrimPrefix(path, envelope)
	}
	return path
}

// dismissals returns the dismissed places by topic. Each text is TOPIC or PREFIX*, optionally with :PLACE.
func dismissals(texts, topics []string) (map[string][]string, error) {
	places := map[string][]string{}
	for _, text := range texts {
		t, err := client.ParseEraseTarget(strings.TrimSuffix(text, ":"+otherPlaces))
		if err != nil {
			return nil, invalid("dismiss a place: %w", err)
		}
		selected := selectTopics(t, topics)
		if len(selected) == 0 {
			return nil, invalid("%.80q is dismissed, but it is no topic of the request", t.Topic)
		}
		_, place, _ := strings.Cut(text, ":")
		for _, name := range selected {
			places[name] = appendNew(places[name], "", []string{place})
		}
	}
	return places, nil
}
