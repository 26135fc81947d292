package batch

// AppendWithoutProducer appends the batch b to dst as one that belongs to no producer or
// transaction. The records are copied as they are, even if compressed.
func AppendWithoutProducer(dst []byte, b Batch) []byte {
	at := len(dst)
	dst = append(dst, b.Bytes...)
	if plain := b.WithoutProducer(); plain != b.Header {
		plain.put(dst[at:])
	}
	return dst
}
