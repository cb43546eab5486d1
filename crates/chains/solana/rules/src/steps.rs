//! Builds the instructions of payments, handovers, recoveries and new accounts.

use quorate_protocol::wire::SolanaToken;

use crate::account::{Account, CREATOR};
use crate::address::{
    ASSOCIATED, BLOCKHASHES, MEMO, Pubkey, RENT, SYSTEM, TOKEN, TOKEN_2022, WRAPPED_SOL,
};
use crate::message::{Instruction, Role};

/// The sizes of accounts. Token-2022's extensions add a few bytes.
pub const MINT_BYTES: u64 = 82;
/// See [`MINT_BYTES`].
pub const TOKEN_ACCOUNT_BYTES: u64 = 165;
/// See [`MINT_BYTES`].
pub const MULTISIG_BYTES: u64 = 355;
/// See [`MINT_BYTES`].
pub const NONCE_BYTES: u64 = 80;

// The token programs' instructions.
const APPROVE: u8 = 4;
const SET_AUTHORITY: u8 = 6;
const MINT_TO: u8 = 7;
/// The data of the instruction that freezes a marker.
pub const FREEZE: u8 = 10;
const TRANSFER_CHECKED: u8 = 12;
const SYNC_NATIVE: u8 = 17;
const INITIALIZE_MULTISIG: u8 = 19;
const INITIALIZE_MINT: u8 = 20;
const TRANSFER_WITH_FEE: [u8; 2] = [26, 1];
const WITHDRAW_EXCESS: u8 = 38;
const UNWRAP: u8 = 45;

// The authorities of a mint.
const MINT_TOKENS: u8 = 0;
const FREEZE_ACCOUNT: u8 = 1;

/// The associated token program's instruction that also succeeds if the account exists.
const CREATE_IDEMPOTENT: u8 = 1;

// The byte before an optional argument.
const ABSENT: u8 = 0;
const PRESENT: u8 = 1;

// The system program's instructions.
const TRANSFER: u32 = 2;
const ADVANCE_NONCE: u32 = 4;
const INITIALIZE_NONCE: u32 = 6;
const ALLOCATE_WITH_SEED: u32 = 9;

fn reads(key: Pubkey) -> Role {
    Role {
        key,
        signs: false,
        writes: false,
    }
}

fn writes(key: Pubkey) -> Role {
    Role {
        writes: true,
        ..reads(key)
    }
}

fn signs(key: Pubkey) -> Role {
    Role {
        signs: true,
        ..reads(key)
    }
}

fn pays(key: Pubkey) -> Role {
    Role {
        signs: true,
        ..writes(key)
    }
}

fn call(program: Pubkey, data: &[&[u8]], accounts: impl IntoIterator<Item = Role>) -> Instruction {
    Instruction {
        program,
        accounts: accounts.into_iter().collect(),
        data: data.concat(),
    }
}

/// The mint and the program of a token. The mint must have 32 bytes.
pub fn keys_of(token: &SolanaToken) -> (Pubkey, Pubkey) {
    (
        Pubkey::read(&token.mint).unwrap_or_default(),
        if token.is_token_2022 {
            TOKEN_2022
        } else {
            TOKEN
        },
    )
}

/// Creates an owner's associated token account unless it exists.
pub fn open(payer: Pubkey, owner: Pubkey, (mint, program): (Pubkey, Pubkey)) -> Instruction {
    let accounts = [pays(payer), writes(owner.token_account(mint, program))];
    call(
        ASSOCIATED,
        &[&[CREATE_IDEMPOTENT]],
        accounts
            .into_iter()
            .chain([owner, mint, SYSTEM, program].map(reads)),
    )
}

/// Creates an account at a derived address. `CreateAccountWithSeed` would fail if a stranger had sent
/// lamports there.
pub fn allocate(
    payer: Pubkey,
    rent: u64,
    (base, seed): (Pubkey, &str),
    bytes: u64,
    program: Pubkey,
) -> [Instruction; 2] {
    let address = base.with_seed(seed, program);
    let seed = [&(seed.len() as u64).to_le_bytes(), seed.as_bytes()].concat();
    [
        call(
            SYSTEM,
            &[&TRANSFER.to_le_bytes(), &rent.to_le_bytes()],
            [pays(payer), writes(address)],
        ),
        call(
            SYSTEM,
            &[
                &ALLOCATE_WITH_SEED.to_le_bytes(),
                &base.0,
                &seed,
                &bytes.to_le_bytes(),
                &program.0,
            ],
            [writes(address), signs(base)],
        ),
    ]
}

/// Creates the multisig. [`CREATOR`] must sign.
pub fn create_multisig(payer: Pubkey, rent: u64, account: &Account) -> Vec<Instruction> {
    let mut all = Vec::from(allocate(
        payer,
        rent,
        (CREATOR, &account.seed),
        MULTISIG_BYTES,
        TOKEN,
    ));
    let accounts = [writes(account.address)]
        .into_iter()
        .chain(account.keys.iter().map(|(_, key)| reads(*key)));
    all.push(call(
        TOKEN,
        &[&[INITIALIZE_MULTISIG, account.threshold]],
        accounts,
    ));
    all
}

/// The data of the instruction that gives a new mint without decimals both of its authorities.
pub fn mint_data(authority: Pubkey) -> Vec<u8> {
    [
        &[INITIALIZE_MINT, 0][..],
        &authority.0,
        &[PRESENT],
        &authority.0,
    ]
    .concat()
}

/// Creates a mint. [`CREATOR`] must sign.
pub fn create_mint(
    payer: Pubkey,
    rent: u64,
    seed: &str,
    authority: Pubkey,
    program: Pubkey,
) -> Vec<Instruction> {
    let mut all = Vec::from(allocate(payer, rent, (CREATOR, seed), MINT_BYTES, program));
    all.push(call(
        program,
        &[&mint_data(authority)],
        [writes(CREATOR.with_seed(seed, program))],
    ));
    all
}

/// Creates a durable nonce that belongs to the payer.
pub fn create_nonce(payer: Pubkey, rent: u64, seed: &str) -> Vec<Instruction> {
    let mut all = Vec::from(allocate(payer, rent, (payer, seed), NONCE_BYTES, SYSTEM));
    let accounts = [
        writes(payer.with_seed(seed, SYSTEM)),
        reads(BLOCKHASHES),
        reads(RENT),
    ];
    all.push(call(
        SYSTEM,
        &[&INITIALIZE_NONCE.to_le_bytes(), &payer.0],
        accounts,
    ));
    all
}

/// The first instruction of a transaction that uses a durable nonce instead of a blockhash.
pub fn advance_nonce(payer: Pubkey, nonce: Pubkey) -> Instruction {
    call(
        SYSTEM,
        &[&ADVANCE_NONCE.to_le_bytes()],
        [writes(nonce), reads(BLOCKHASHES), signs(payer)],
    )
}

/// The instructions that t members authorise.
#[derive(Clone, Debug)]
pub struct Steps {
    /// The multisig.
    pub multisig: Pubkey,
    /// The members' keys.
    pub signers: Vec<Pubkey>,
    /// The wallet that pays fees and rent.
    pub payer: Pubkey,
    /// The instructions so far.
    pub all: Vec<Instruction>,
}

impl Steps {
    fn authorise(&mut self, program: Pubkey, data: &[&[u8]], accounts: &[Role]) {
        let authority = [reads(self.multisig)]
            .into_iter()
            .chain(self.signers.iter().copied().map(signs));
        self.all.push(call(
            program,
            data,
            accounts.iter().copied().chain(authority),
        ));
    }

    /// Sets a payment marker to an amount. This fails if the marker is frozen already.
    pub fn mark(&mut self, (mint, program): (Pubkey, Pubkey), owner: Pubkey, amount: u64) {
        let marker = writes(owner.token_account(mint, program));
        self.all.push(open(self.payer, owner, (mint, program)));
        self.authorise(
            program,
            &[&[MINT_TO], &amount.to_le_bytes()],
            &[writes(mint), marker],
        );
        self.authorise(program, &[&[FREEZE]], &[marker, reads(mint)]);
    }

    /// Pays lamports, or all of them. A multisig can move SOL only through its wrapped SOL account.
    pub fn pay_sol(&mut self, payee: Pubkey, lamports: Option<u64>) {
        let wrapped = writes(self.multisig.token_account(WRAPPED_SOL, TOKEN));
        self.all
            .push(open(self.payer, self.multisig, (WRAPPED_SOL, TOKEN)));
        self.authorise(
            TOKEN,
            &[&[WITHDRAW_EXCESS]],
            &[writes(self.multisig), wrapped],
        );
        self.all.push(call(TOKEN, &[&[SYNC_NATIVE]], [wrapped]));
        let amount = lamports.map_or(vec![ABSENT], |lamports| {
            [&[PRESENT][..], &lamports.to_le_bytes()].concat()
        });
        self.authorise(TOKEN, &[&[UNWRAP], &amount], &[wrapped, writes(payee)]);
    }

    /// Pays a token to the payee's associated token account.
    pub fn pay_token(&mut self, payee: Pubkey, token: &SolanaToken) {
        let (mint, program) = keys_of(token);
        let [source, target] =
            [self.multisig, payee].map(|owner| writes(owner.token_account(mint, program)));
        let amount = [&token.amount.to_le_bytes()[..], &[token.decimals as u8]].concat();
        let accounts = [source, reads(mint), target];
        self.all.push(open(self.payer, payee, (mint, program)));
        if token.is_token_2022 {
            // A payee can require a memo. The fee of zero fails if the payee would get less.
            self.all.push(call(MEMO, &[b"quorate"], []));
            self.authorise(program, &[&TRANSFER_WITH_FEE, &amount, &[0; 8]], &accounts);
        } else {
            self.authorise(program, &[&[TRANSFER_CHECKED], &amount], &accounts);
        }
    }

    /// Moves all SOL, these tokens and the marker mint to the next multisig.
    pub fn hand_over(&mut self, marker_mint: Pubkey, next: Pubkey, tokens: &[SolanaToken]) {
        self.pay_sol(next, None);
        for token in tokens {
            let (mint, program) = keys_of(token);
            self.pay_token(next, token);
            // The new members can then collect late deposits, even if the old keys are gone.
            let source = writes(self.multisig.token_account(mint, program));
            self.authorise(
                program,
                &[&[APPROVE], &u64::MAX.to_le_bytes()],
                &[source, reads(next)],
            );
        }
        // The next multisig keeps the same markers, so it cannot pay an earlier id again.
        for role in [MINT_TOKENS, FREEZE_ACCOUNT] {
            self.authorise(
                TOKEN,
                &[&[SET_AUTHORITY, role, PRESENT], &next.0],
                &[writes(marker_mint)],
            );
        }
    }
}
