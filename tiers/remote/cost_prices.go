package remote

// Prices is a price table. All prices are in Currency.
type Prices struct {
	WritesPerMillion float64 // requests of class A
	ReadsPerMillion  float64 // requests of class B
	StorageGiBMonth  float64 // per GiB stored for 30 days
	EgressGiB        float64 // per GiB downloaded
	Currency         string
}

const gib = 1 << 30

// OfRequests returns the cost of the requests. Deletions and rejected requests are free.
func (p Prices) OfRequests(c Counts) float64 {
	return float64(c.Writes)/1e6*p.WritesPerMillion + float64(c.Reads)/1e6*p.ReadsPerMillion
}

// OfEgress returns the cost of the downloaded bytes.
func (p Prices) OfEgress(c Counts) float64 { return float64(c.BytesDown) / gib * p.EgressGiB }

// OfStorage returns the cost of storing bytes for 30 days.
func (p Prices) OfStorage(bytes int64) float64 { return float64(bytes) / gib * p.StorageGiBMonth }
