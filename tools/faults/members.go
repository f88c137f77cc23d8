//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
)

// This file holds the actions that change the members, the keys or the limits of a running cluster.

// member runs pbft member as the administrator, and has it update the configuration file.
func (c *trial) member(ctx context.Context, format string, values ...any) error {
	_, err := c.Run(ctx, "pbft", strings.Fields("member "+fmt.Sprintf(format, values...)+" --write")...)
	return err
}

func keyFile(i int) string { return fmt.Sprintf("replica-%d.pem", i) }

func add(ctx context.Context, c *trial, i int) error {
	key, err := c.NewKey(ctx, "pbftd", keyFile(i))
	if err != nil {
		return err
	}
	return c.member(ctx, "add %s %s", c.Endpoint(i), key)
}

func remove(ctx context.Context, c *trial, i int) error {
	if err := c.member(ctx, "remove %d", i); err != nil {
		return err
	}
	return c.Procs[i].Wait(ctx, catchUpTimeout) // A removed replica stops by itself.
}

func replace(ctx context.Context, c *trial, i int) error {
	host := len(c.Procs)
	key, err := c.NewKey(ctx, "pbftd", "new.pem")
	if err != nil {
		return err
	}
	if err := c.member(ctx, "replace %d %s %s", i, c.Endpoint(host), key); err != nil {
		return err
	}

	_ = c.Procs[i].Wait(ctx, catchUpTimeout) // A replaced replica stops by itself, with an error.
	if err := errors.Join(os.Rename(c.Path("new.pem"), c.Path(keyFile(i))), os.RemoveAll(c.Data(i))); err != nil {
		return err
	}
	return c.StartReplicaOn(host, i)
}

func rotate(ctx context.Context, c *trial, i int) error {
	next := keyFile(i) + ".next"
	if _, err := c.NewKey(ctx, "pbftd", next); err != nil {
		return err
	}
	if err := c.member(ctx, "key %d", i); err != nil {
		return err
	}
	return os.Rename(c.Path(next), c.Path(keyFile(i)))
}

func setLimits(ctx context.Context, c *trial, _ int) error {
	return c.member(ctx, "set max_clients=20000 ckpt_interval=64")
}
