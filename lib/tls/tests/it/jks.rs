//! No content of a JKS file makes its reader panic (invariant 9).

use levada_tls::KeyStore;
use proptest::{collection::vec, prelude::*, sample::Index};

const CLIENT: &[u8] = include_bytes!("../data/client.jks");
/// The magic number, without which the file goes to the reader of another format.
const MAGIC_LEN: usize = 4;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(256))]

    #[test]
    fn damage_is_detected_and_never_changes_the_key(
        damage in vec((any::<Index>(), any::<bool>(), prop_oneof![Just(0), Just(0x84), Just(0xff), any::<u8>()]), 1..5),
    ) {
        let mut bytes = CLIENT.to_vec();
        for (index, in_header, byte) in damage {
            // Most counts and lengths are in the first bytes.
            let range = if in_header { 60 } else { CLIENT.len() - MAGIC_LEN };
            bytes[MAGIC_LEN + index.index(range)] = byte;
        }
        prop_assert_eq!(KeyStore::parse(&bytes, "changeit", "").is_ok(), bytes == CLIENT);
        // Without the store's password, its digest does not protect the parser.
        let key = |bytes: &[u8]| Some(KeyStore::parse(bytes, "", "changeit").ok()?.identity?.1);
        prop_assert!(key(&bytes).is_none_or(|damaged| Some(damaged) == key(CLIENT)));
    }
}
