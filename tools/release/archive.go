package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"cmp"
	"compress/gzip"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing/fstest"
	"time"
)

// snapshot returns the files in dir, without any metadata that depends on when or by whom they were written.
func snapshot(dir string, modified time.Time) (fs.FS, error) {
	entries, err := os.ReadDir(dir)
	files := fstest.MapFS{}
	for _, e := range entries {
		info, statErr := e.Info()
		data, readErr := os.ReadFile(filepath.Join(dir, e.Name()))
		if err := cmp.Or(statErr, readErr); err != nil {
			return nil, err
		}
		files[e.Name()] = &fstest.MapFile{Data: data, Mode: info.Mode().Perm(), ModTime: modified}
	}
	return files, err
}

// writeArchive writes the files in dir to a zip file if the name ends in .zip, and otherwise to a tarball.
func writeArchive(file, dir string, modified time.Time) error {
	files, err := snapshot(dir, modified)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	if filepath.Ext(file) == ".zip" {
		w := zip.NewWriter(&b)
		err = errors.Join(w.AddFS(files), w.Close())
	} else {
		compressor := gzip.NewWriter(&b)
		w := tar.NewWriter(compressor)
		err = errors.Join(w.AddFS(files), w.Close(), compressor.Close())
	}
	if err != nil {
		return err
	}
	return writeFile(file, b.Bytes())
}
