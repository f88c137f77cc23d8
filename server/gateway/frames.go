package gateway

const (
	prefaceSize   = 24 // prefaceSize is the size of the HTTP/2 client preface (RFC 9113, section 3.4).
	messagePrefix = 5  // messagePrefix is the size of the compression flag and length before a gRPC message.
)

// frames finds DATA frames in one direction of an HTTP/2 connection (RFC 9113, section 4.1).
type frames struct {
	header [9]byte
	have   int // have is the number of bytes of the next header that have been seen.
	skip   int // skip is the number of bytes before the next header begins.
}

// find returns the number of non-empty DATA frames whose header ends in p, and the total size of their payloads.
func (f *frames) find(p []byte) (data, size int) {
	for len(p) > f.skip {
		n := copy(f.header[f.have:], p[f.skip:])
		p = p[f.skip+n:]
		f.skip = 0
		if f.have += n; f.have < len(f.header) {
			return data, size
		}
		f.have = 0
		f.skip = int(f.header[0])<<16 | int(f.header[1])<<8 | int(f.header[2])
		if f.header[3] == 0 && f.skip > 0 {
			data, size = data+1, size+f.skip
		}
	}
	f.skip -= len(p)
	return data, size
}
