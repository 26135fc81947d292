package cleaner

import (
	"strings"
	"testing"

	"github.com/strandline-io/strandline/tiers"
	"github.com/strandline-io/strandline/tiers/batch"
)

func TestOnlyACompactionPassOffersToGiveUpABatch(t *testing.T) {
	cause := tiers.E(tiers.MessageTooLarge, "decompress batch", "", "too large")
	for _, erasing := range []bool{false, true} {
		log := Log{Erasing: erasing}
		text := log.undecodable(batch.Header{}, cause).Error()
		if strings.Contains(text, "--accept-loss") == erasing || !strings.Contains(text, "raise strandline.max") {
			t.Errorf("erasing is %t, and the error is %q", erasing, text)
		}
	}
}
