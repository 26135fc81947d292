package gateway

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/strandline-io/strandline/gateway/broker"
	"github.com/strandline-io/strandline/gateway/human"
)

// ParseTopicValue converts the value of a topic setting to Kafka's form, such as 7d to 604800000
// for retention.ms. It leaves unknown settings and range checks to the broker.
func ParseTopicValue(name, value string) (string, error) {
	all := broker.TopicSettings(true)
	i := slices.IndexFunc(all, func(s broker.TopicSetting) bool { return s.Name == name })
	if i < 0 {
		return value, nil
	}
	value = human.Trim(value)
	switch all[i].Type {
	case broker.TypeBoolean:
		on, err := human.Bool(value)
		return strconv.FormatBool(on), err
	case broker.TypeInt, broker.TypeLong:
		n, err := topicNumber(name, value)
		return strconv.FormatInt(n, 10), err
	}
	for choice := range strings.SplitSeq(all[i].Valid, ", ") {
		if strings.EqualFold(choice, value) {
			return choice, nil
		}
	}
	return value, nil
}

func topicNumber(name, value string) (int64, error) {
	n, err := human.Int(value)
	switch {
	case err == nil:
	case strings.HasSuffix(name, ".bytes"):
		return human.Bytes(value)
	case strings.HasSuffix(name, ".ms"):
		d, err := human.Duration(value)
		if d < 0 || d%time.Millisecond != 0 { // 0, -1 and -2 have special meanings
			err = fmt.Errorf("%q is negative or not a whole number of milliseconds", value)
		}
		return d.Milliseconds(), err
	}
	return n, err
}
