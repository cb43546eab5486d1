//! Checks that the wallet signs transactions exactly as the ethers library does.

use quorate_crypto::EthereumKey;
use quorate_ethereum_rules::contracts::COURIER;

use super::*;

#[tokio::test]
async fn transactions_are_as_ethers_signs_them() {
    let key = EthereumKey::from_bytes(&[1; 32]).unwrap();
    let endpoints = Endpoints::new(vec!["http://127.0.0.1:1".parse().unwrap()], None).unwrap();
    let wallet = GasWallet::new(Arc::new(endpoints), key.into(), 11_155_111);
    let fees = Fees {
        max: 21_000_000_000,
        tip: 1_000_000,
    };
    for (nonce, data, raw) in [
        (
            0,
            vec![],
            "02f86e83aa36a780830f42408504e3b2920083155cc0941b636a92dae1a1e6ec2017cda357222b73a127\
             748080c080a037cd5d40e3042d31dccdb60bdac81dc3134d6f2d3c49cb5943d582174a5ea8a9a07cfefe\
             93ade6b6ad292b4629ce48ba74bf08e5d831a94bbe80893089d9896383",
        ),
        // r begins with a zero, which is left out.
        (
            744,
            vec![0xab; 60],
            "02f8ac83aa36a78202e8830f42408504e3b2920083155cc0941b636a92dae1a1e6ec2017cda357222b73\
             a1277480b83cabababababababababababababababababababababababababababababababababababab\
             ababababababababababababababababababababababababc0809fc8c819b056951c9d46513e44b4563c\
             31173ac9c3207d216727497f34a95bd7a010cea3e2f5dc254d9551e11785a29885b795f262c30db36196\
             e2004fb0b4436b",
        ),
    ] {
        let call = Call {
            to: COURIER.address,
            data: &data,
        };
        let signed = wallet.sign(nonce, fees, 1_400_000, call).await.unwrap();
        assert_eq!(hex::encode(&signed.raw), raw);
        assert_eq!(signed.hash, keccak(&[&signed.raw]));
    }
}
