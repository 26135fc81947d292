package topicconfig

import (
	"math"
	"slices"
	"strconv"

	"github.com/strandline-io/strandline/tiers/batch"
	"github.com/strandline-io/strandline/tiers/partition"
)

func compressionSettings() []TopicSetting {
	codecs := []string{batch.None: "uncompressed", batch.Gzip: "gzip", batch.Snappy: "snappy", batch.LZ4: "lz4", batch.Zstd: "zstd"}
	return []TopicSetting{
		oneOf("compression.type", "compression.type", "producer", append([]string{"producer"}, codecs...),
			"Compression codec of newly stored batches. The value producer keeps the producer's codec; with any other value, the node recompresses batches that use a different one.",
			func(c *partition.Config, v string) {
				if i := slices.Index(codecs, v); i >= 0 {
					c.Compression.Forced, c.Compression.Codec = true, batch.Codec(i)
				}
			}),
		integer("compression.gzip.level", "compression.gzip.level", TypeInt, "-1", -1, 9,
			"Level at which the node compresses with gzip. -1 and 0 select the default.",
			func(c *partition.Config, n int64) { c.Compression.GzipLevel = int(n) }),
		integer("compression.lz4.level", "compression.lz4.level", TypeInt, "9", 1, 17,
			"Level at which the node compresses with lz4. 9 selects the fast compressor. Other values select high compression, and all values above 9 give the same result.",
			func(c *partition.Config, n int64) { c.Compression.LZ4Level = int(n) }),
		integer("compression.zstd.level", "compression.zstd.level", TypeInt, "3", -131072, 22,
			"Level at which the node compresses with zstd, mapped to the closest of the encoder's four levels.",
			func(c *partition.Config, n int64) { c.Compression.ZstdLevel = int(n) }),
		integer("strandline.max.decompressed.batch.bytes", "", TypeInt, strconv.Itoa(batch.DefaultMaxValidated), 1, math.MaxInt32,
			"Largest size to which a produced batch may decompress. Larger batches are rejected with MESSAGE_TOO_LARGE.",
			func(c *partition.Config, n int64) { c.MaxDecompressedBytes = n }),
	}
}
