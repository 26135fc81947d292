package s3wire

// Both SDKs drop the elements of a lifecycle rule that they do not know, which makes the rule look disabled or
// harmless. Google Cloud Storage's rules consist only of such elements. The rules are therefore read from the
// response itself, and whatever has an unknown effect is reported.

import (
	"cmp"
	"encoding/xml"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/tiers/remote"
)

// element is any XML element.
type element struct {
	XMLName  xml.Name
	Text     string    `xml:",chardata"`
	Children []element `xml:",any"`
}

func (e element) name() string { return e.XMLName.Local }

func (e element) value() string { return strings.TrimSpace(e.Text) }

// child returns the first child with a name, or the zero element.
func (e element) child(name string) element {
	for _, c := range e.Children {
		if c.name() == name {
			return c
		}
	}
	return element{}
}

// parseSetting fails unless body is a document about the subject. Stores differ in the rest of the root's name.
func parseSetting(body []byte, subject string) (root element, _ error) {
	if err := xml.Unmarshal(body, &root); err != nil {
		return root, fmt.Errorf("the response is not an XML document: %w", err)
	}
	if !strings.Contains(root.name(), subject) {
		return root, fmt.Errorf("the response has the unexpected root element %.80q", root.name())
	}
	return root, nil
}

// parseLifecycle reads a lifecycle configuration in the format of S3 or of Google Cloud Storage.
func parseLifecycle(body []byte) (rules []remote.LifecycleRule, _ error) {
	root, err := parseSetting(body, "Lifecycle")
	if err != nil {
		return nil, err
	}
	for i, e := range root.Children {
		r := ruleReader{rule: remote.LifecycleRule{ID: cmp.Or(e.child("ID").value(), fmt.Sprint("#", i+1)), Enabled: true}}
		if e.name() == "Rule" {
			r.read(e)
		} else {
			r.unknown(e)
		}
		if len(r.prefixes) == 0 {
			r.prefixes = []string{""}
		}
		for _, prefix := range r.prefixes {
			r.rule.Prefix = prefix
			rules = append(rules, r.rule)
		}
	}
	return rules, nil
}

// ruleReader collects one rule. Some stores send unset elements as empty or zero.
type ruleReader struct {
	rule     remote.LifecycleRule
	prefixes []string // the rule applies to each
}

func (r *ruleReader) unknown(e element) { r.rule.Unknown = append(r.rule.Unknown, e.name()) }

// number returns the value of an element, or 0 if it has none.
func (r *ruleReader) number(e element) int {
	n, err := strconv.Atoi(cmp.Or(e.value(), "0"))
	if err != nil {
		r.unknown(e)
	}
	return n
}

func (r *ruleReader) days(e element) time.Duration {
	return time.Duration(r.number(e)) * 24 * time.Hour
}

func (r *ruleReader) addPrefix(e element) {
	if e.value() != "" {
		r.prefixes = append(r.prefixes, e.Text)
	}
}

func (r *ruleReader) read(rule element) {
	for _, e := range rule.Children {
		switch e.name() {
		case "ID", "Condition": // a condition is read with its action
		case "NoncurrentVersionTransition", "DelMarkerExpiration": // these affect no current object
		case "Status":
			r.rule.Enabled = !strings.EqualFold(e.value(), "Disabled")
		case "Prefix":
			r.addPrefix(e)
		case "Filter":
			r.filter(e)
		case "Expiration", "AllVersionsExpiration": // the latter is MinIO's
			r.expiration(e)
		case "NoncurrentVersionExpiration":
			r.rule.KeepsVersions = r.number(e.child("NewerNoncurrentVersions")) > 0
			r.rule.OldVersions = r.number(e.child("NoncurrentDays")) > 0 || r.rule.KeepsVersions
		case "Transition":
			r.move(e)
		case "AbortIncompleteMultipartUpload":
			r.rule.AbortAfter = r.days(e.child("DaysAfterInitiation"))
		case "Action":
			r.googleAction(e, rule.child("Condition"))
		default:
			r.unknown(e)
		}
	}
}

func (r *ruleReader) filter(filter element) {
	for _, e := range filter.Children {
		switch e.name() {
		case "Prefix":
			r.addPrefix(e)
		case "And":
			r.filter(e)
		case "Tag":
			if e.child("Key").value() != "" {
				r.rule.Filtered, r.rule.Tagged = true, true
			}
		case "ObjectSizeGreaterThan", "ObjectSizeLessThan":
			r.rule.Filtered = r.rule.Filtered || e.value() != "" && e.value() != "0"
		default: // the rule may still apply to any key with the prefix
			r.rule.Filtered = true
		}
	}
}

func (r *ruleReader) expiration(expiration element) {
	for _, e := range expiration.Children {
		switch e.name() {
		case "ExpiredObjectDeleteMarker", "ExpiredObjectAllVersions", "DeleteMarker":
		case "Days":
			r.rule.ExpireDays = max(r.rule.ExpireDays, r.number(e))
			r.rule.Expires = r.rule.Expires || r.rule.ExpireDays > 0
		case "Date":
			r.rule.Expires = r.rule.Expires || e.value() != "" && !strings.HasPrefix(e.value(), "0001-")
		default:
			r.unknown(e)
		}
	}
}

func (r *ruleReader) move(e element) {
	if class := cmp.Or(e.child("StorageClass").value(), e.value()); class != "" {
		r.rule.Moves = append(r.rule.Moves, class)
	}
}

// googleAction reads the action of a rule of Google Cloud Storage, which applies where all conditions hold.
func (r *ruleReader) googleAction(action, conditions element) {
	current, noncurrent := r.googleConditions(conditions)
	for _, e := range action.Children {
		switch e.name() {
		case "Delete":
			r.rule.Expires, r.rule.OldVersions = current, noncurrent
			if current {
				r.rule.ExpireDays = r.number(conditions.child("Age"))
			}
		case "SetStorageClass":
			r.move(e)
		case "AbortIncompleteMultipartUpload":
			r.rule.AbortAfter = max(r.days(conditions.child("Age")), time.Second) // an age of 0 means at once
		default:
			r.unknown(e)
		}
	}
	if len(action.Children) == 0 {
		r.unknown(action)
	}
}

// googleConditions reports which versions of an object can meet the conditions.
func (r *ruleReader) googleConditions(conditions element) (current, noncurrent bool) {
	current, noncurrent = true, true
	for _, e := range conditions.Children {
		switch e.name() {
		case "Age":
		case "IsLive":
			current = current && !strings.EqualFold(e.value(), "false")
			noncurrent = !strings.EqualFold(e.value(), "true")
		case "DaysSinceNoncurrentTime":
			current = false
		case "NoncurrentTimeBefore":
			current = false
			r.rule.Filtered = true
		case "NumberOfNewerVersions": // the last version of a deleted object has none
			r.rule.KeepsVersions = r.number(e) > 0
			current = current && !r.rule.KeepsVersions
		case "DaysSinceCustomTime", "CustomTimeBefore": // like a tag, Strandline sets no custom time
			r.rule.Filtered, r.rule.Tagged = true, true
		case "MatchesPrefix":
			r.addPrefix(e)
			for _, prefix := range e.Children {
				r.addPrefix(prefix)
			}
		default: // a further condition only narrows the rule
			r.rule.Filtered = true
		}
	}
	return current, noncurrent
}
