package gateway

const (
	prefaceSize   = 24 // RFC 9113, section 3.4
	messagePrefix = 5  // of gRPC: a compression flag and the length
)

// frames finds DATA frames in one direction of an HTTP/2 connection (RFC 9113, section 4.1).
type frames struct {
	header [9]byte
	have   int // bytes of the next header
	skip   int // bytes until then
}

// find counts the DATA frames that begin in p, and their payload.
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
