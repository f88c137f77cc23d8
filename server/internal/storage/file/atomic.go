package file

import (
	"fmt"
	"io"
	"os"

	"github.com/pbft-go/pbft/internal/base/files"
)

// WriteFileAtomic replaces the contents of a file. After a crash, the file has either its old or its new contents;
// once WriteFileAtomic has returned nil, the new contents are durable. The data is first written to name.tmp, which a
// crash may leave behind. Since that name is fixed, only one goroutine at a time may write a given file.
func WriteFileAtomic(name string, data []byte) error {
	return WriteAtomic(name, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// WriteAtomic is like WriteFileAtomic, but calls write to produce the contents.
func WriteAtomic(name string, write func(io.Writer) error) error {
	if err := files.ReplaceOwn(name, func(f *os.File) error { return write(f) }); err != nil {
		return fmt.Errorf("write %s: %w%s", name, err, advice(err))
	}
	return nil
}
