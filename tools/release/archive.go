package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// eachFile calls add for each file in dir, in the order of their names. It passes on no metadata that depends on when
// or by whom the file was written.
func eachFile(dir string, add func(name string, mode fs.FileMode, data []byte) error) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		info, err := e.Info()
		if err != nil {
			return err
		}
		data, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			return err
		}
		if err := add(e.Name(), info.Mode().Perm(), data); err != nil {
			return err
		}
	}
	return nil
}

// writeTarball writes the files in dir to a compressed tar file.
func writeTarball(file, dir string, modified time.Time) error {
	var b bytes.Buffer
	compressor := gzip.NewWriter(&b)
	w := tar.NewWriter(compressor)
	err := eachFile(dir, func(name string, mode fs.FileMode, data []byte) error {
		err := w.WriteHeader(&tar.Header{Name: name, Mode: int64(mode), Size: int64(len(data)), ModTime: modified})
		if err == nil {
			_, err = w.Write(data)
		}
		return err
	})
	if err := errors.Join(err, w.Close(), compressor.Close()); err != nil {
		return err
	}
	return writeFile(file, b.Bytes())
}

// writeZip writes the files in dir to a zip file.
func writeZip(file, dir string, modified time.Time) error {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	err := eachFile(dir, func(name string, mode fs.FileMode, data []byte) error {
		header := &zip.FileHeader{Name: name, Method: zip.Deflate, Modified: modified}
		header.SetMode(mode)
		entry, err := w.CreateHeader(header)
		if err == nil {
			_, err = entry.Write(data)
		}
		return err
	})
	if err := errors.Join(err, w.Close()); err != nil {
		return err
	}
	return writeFile(file, b.Bytes())
}
