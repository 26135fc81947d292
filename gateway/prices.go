package gateway

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/strandline-io/strandline/tiers/remote"
)

// defaultPrices returns example list prices of AWS us-east-1, without egress.
func defaultPrices() remote.Prices {
	return remote.Prices{WritesPerMillion: 5, ReadsPerMillion: 0.4, StorageGiBMonth: 0.023, EgressGiB: 0, Currency: "USD"}
}

func (c *Config) costSettings() []setting {
	p := &c.Prices
	return []setting{
		amount("cost.put_per_million", &p.WritesPerMillion, "Price per million class A requests (PUT, POST, LIST), used by /v1/cost. The defaults are AWS "+
			"us-east-1 list prices; replace them with your provider's."),
		amount("cost.get_per_million", &p.ReadsPerMillion, "Price per million class B requests (GET, HEAD). Deletions are counted as free."),
		amount("cost.storage_gib_month", &p.StorageGiBMonth, "Price of storing one GiB for 30 days."),
		amount("cost.egress_gib", &p.EgressGiB, "Price per GiB downloaded from the bucket."),
		text("cost.currency", &p.Currency, "Currency label for cost reports."),
	}
}

// amount returns a setting for a price.
func amount(key string, v *float64, doc string) setting {
	return setting{
		key: key, kind: "number, at least 0", doc: doc,
		set: func(s string) error {
			n, err := strconv.ParseFloat(s, 64)
			if err != nil || n < 0 || math.IsInf(n, 0) || math.IsNaN(n) {
				return fmt.Errorf("%q is not a price: write it like 0.4 or 5", s)
			}
			*v = n
			return nil
		},
		get: func() string { return strconv.FormatFloat(*v, 'f', -1, 64) },
	}
}

// rate returns a setting in bytes per second, where 0 means no limit. Below leastRate, a segment
// would take days to transfer.
func rate(key string, v *int64, doc string) setting {
	const leastRate = 1 << 10
	s := size(key, v, 0, doc)
	s.kind = "bytes per second, at least " + FormatBytes(leastRate) + ", or 0"
	s.set = func(given string) error {
		n, err := ParseBytes(strings.TrimSuffix(given, "/s"))
		if err != nil {
			return err
		}
		if n > 0 && n < leastRate {
			return fmt.Errorf("%q is less than the minimum of %s per second: use a higher rate, or 0 for no limit", given, FormatBytes(leastRate))
		}
		*v = n
		return nil
	}
	return s
}
