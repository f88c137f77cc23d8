import { SUBJECTS } from "../../src/answer.js";
import { digest, tagged } from "../../src/crypto.js";
import { fromBase64, sized, toBase64, u32, u64, u8 } from "../../src/encoding.js";
import { Members } from "../../src/members.js";
import { loadConfig, loadKey } from "../../src/node.js";
import type { TestCluster } from "./cluster.js";
import type { Lie } from "./relay.js";

/** Returns a lie that signs a made-up result with the founding keys of some replicas. */
export function forge(cluster: TestCluster, signers: number[], result: Uint8Array, epoch = 0): Lie {
  return async ({ subject = "", nonce = "", op }) => {
    const founders = Members.of(await loadConfig(cluster.path("founding.yaml")));
    const [id, voters] = [founders.cluster, await founders.votersDigest()];
    const head = [u64(epoch), u32(4), voters, u8(SUBJECTS.indexOf(subject)), fromBase64(nonce), sized("")];
    const digests = [await digest("value", id, fromBase64(op)), await digest("value", id, result)];
    const signed = tagged("answer", id, ...head, ...digests, u64(0), u64(0));
    const signatures = [];
    for (const replica of signers) {
      const key = await loadKey(cluster.path(`replica-${replica}.pem`));
      signatures.push({ replica, signature: toBase64(await key.sign(signed)) });
    }
    const answer = { cluster_id: toBase64(id), epoch, voters: 4, subject, nonce, op, result: toBase64(result) };
    return { answer: { ...answer, voters_digest: toBase64(voters), signatures } };
  };
}
