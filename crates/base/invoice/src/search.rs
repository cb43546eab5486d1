//! Makes the spellings of a text equal that a person who searches does not tell apart.

use unicode_normalization::UnicodeNormalization as _;

/// Folds the letter case, also of ß, ς and İ, and removes accents. Curly quotes become straight ones,
/// and a slash becomes a hyphen, as it does in an id.
///
/// The search index stores the result, so a change needs a migration of `log.db`.
pub fn fold(text: &str) -> String {
    let upper = text.to_lowercase().to_uppercase();
    // The marks of other scripts, such as Japanese, make different letters, so they stay.
    let is_accent = |letter: &char| ('\u{300}'..='\u{36f}').contains(letter);
    let bare = upper.nfd().filter(|letter| !is_accent(letter)).nfc();
    bare.map(|letter| match letter {
        '‘' | '’' | 'ʼ' | '´' | '`' => '\'',
        '“' | '”' | '„' => '"',
        '/' => '-',
        // Unicode does not decompose a stroke.
        'Ø' => 'O',
        'Ł' => 'L',
        'Đ' => 'D',
        letter => letter,
    })
    .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accents_and_apostrophes_do_not_matter() {
        for (written, typed) in [
            ("José García", "jose garcia"),
            ("Mu\u{308}ller", "Müller"),
            ("O'Brien", "o’brien"),
            ("Łódź, Søren", "lodz, soren"),
            ("İstanbul Straße", "istanbul strasse"),
            ("Nguyễn Đức", "nguyen duc"),
        ] {
            assert_eq!(fold(written), fold(typed));
        }
        assert_ne!(fold("バス"), fold("パス"));
        assert!(!fold("한").contains(&fold("하")));
    }
}
