//! Parses and formats amounts of ether. An amount is a whole number of wei, and users write it with
//! a unit.

use std::fmt;
use std::str::FromStr;

/// The units, largest first, and how many decimals each has.
const UNITS: [(&str, usize); 4] = [("ether", 18), ("eth", 18), ("gwei", 9), ("wei", 0)];

/// An amount in wei. 16 bytes hold about 10¹² times the total supply of ether.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Amount(pub u128);

/// Why a text is not a valid amount.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AmountError {
    /// The number has no unit. No default is safe, because wei and ether differ by a factor of
    /// 10¹⁸.
    #[error("the amount needs a unit, such as 0.1ether, 25gwei or 17wei")]
    Unit,
    /// Not a number.
    #[error("an amount is a decimal number and its unit, such as 0.1ether")]
    Form,
    /// The amount includes a fraction of a wei.
    #[error("{unit} has at most {decimals} decimals")]
    Decimals {
        /// The unit.
        unit: &'static str,
        /// How many it has.
        decimals: usize,
    },
    /// More than an amount can hold.
    #[error("the amount is too large")]
    TooLarge,
}

impl FromStr for Amount {
    type Err = AmountError;

    fn from_str(text: &str) -> Result<Self, AmountError> {
        let text = text.trim().to_ascii_lowercase();
        let unit = UNITS.iter().find_map(|(unit, decimals)| {
            Some((text.strip_suffix(unit)?.trim_end(), *unit, *decimals))
        });
        let Some((number, unit, decimals)) = unit else {
            return Err(match text.chars().all(|c| c.is_ascii_digit() || c == '.') {
                true if !text.is_empty() => AmountError::Unit,
                _ => AmountError::Form,
            });
        };
        let (whole, part) = number.split_once('.').unwrap_or((number, "0"));
        let is_number =
            |digits: &str| !digits.is_empty() && digits.chars().all(|c| c.is_ascii_digit());
        if !is_number(whole) || !is_number(part) {
            return Err(AmountError::Form);
        }
        let part = part.trim_end_matches('0');
        if part.len() > decimals {
            return Err(AmountError::Decimals { unit, decimals });
        }
        let digits = format!("{whole}{part:0<decimals$}");
        digits.parse().map(Self).map_err(|_| AmountError::TooLarge)
    }
}

impl fmt::Display for Amount {
    /// In ether, down to the last wei.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const ETHER: u128 = 10_u128.pow(18);
        let (whole, part) = (self.0 / ETHER, self.0 % ETHER);
        match part {
            0 => write!(f, "{whole} ether"),
            _ => {
                let part = format!("{part:018}");
                write!(f, "{whole}.{} ether", part.trim_end_matches('0'))
            }
        }
    }
}
